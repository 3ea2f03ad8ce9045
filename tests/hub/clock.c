// Shifts the wall clock of a process by the number of seconds in a file. Load it with LD_PRELOAD or /etc/ld.so.preload.
//
// Linux has one wall clock for all namespaces. libfaketime does not reach Go programs such as pebble, and it cannot shift the wall
// clock timers of systemd without breaking the monotonic ones. The times of files stay real.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#define OFFSET_FILE "/run/clock/offset"
#ifdef __aarch64__
#define VDSO_FUNCTION "__kernel_clock_gettime"
#else
#define VDSO_FUNCTION "__vdso_clock_gettime"
#endif
// The monotonic clocks count from the boot, so a larger time belongs to the wall clock.
#define YEAR_2001 1000000000

// Both are replaced when the library starts.
static const volatile int64_t *offset = &(int64_t){0};
static int (*real_clock_gettime)(clockid_t, struct timespec *);

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = real_clock_gettime ? real_clock_gettime(clock, now) : syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += *offset;
    return result;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    (void)zone;
    struct timespec exact;
    clock_gettime(CLOCK_REALTIME, &exact);
    TIMESPEC_TO_TIMEVAL(now, &exact);
    return 0;
}

time_t time(time_t *seconds) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (seconds) *seconds = now.tv_sec;
    return now.tv_sec;
}

// The kernel does not know when the shifted clock reaches a deadline. So such a timer expires every second, and systemd, which
// compares its deadlines with the clock whenever it wakes up, starts a unit at the right time.
int timerfd_settime(int timer, int flags, const struct itimerspec *value, struct itimerspec *previous) {
    static const struct itimerspec every_second = {.it_interval.tv_sec = 1, .it_value.tv_sec = 1};
    if (flags == TFD_TIMER_ABSTIME && value->it_value.tv_sec > YEAR_2001) {
        return syscall(SYS_timerfd_settime, timer, 0, &every_second, previous);
    }
    return syscall(SYS_timerfd_settime, timer, flags, value, previous);
}

// Go bypasses the C library, and looks up clock_gettime in the kernel's vDSO. This is the smallest vDSO that it accepts.
static struct vdso {
    Elf64_Ehdr header;
    Elf64_Phdr segments[2];
    Elf64_Dyn dynamic[5];
    Elf64_Sym symbols[2];
    Elf64_Verdef version;
    // One bucket, which leads to symbol 1.
    uint32_t hash_table[5];
    char names[sizeof VDSO_FUNCTION];
} vdso = {
    .header = {.e_phoff = offsetof(struct vdso, segments), .e_phnum = 2},
    .segments = {{.p_type = PT_LOAD}, {.p_type = PT_DYNAMIC, .p_offset = offsetof(struct vdso, dynamic)}},
    .dynamic =
        {
            {DT_SYMTAB, {offsetof(struct vdso, symbols)}},
            {DT_VERDEF, {offsetof(struct vdso, version)}},
            {DT_HASH, {offsetof(struct vdso, hash_table)}},
            {DT_STRTAB, {offsetof(struct vdso, names)}},
        },
    .symbols[1] = {.st_info = ELF64_ST_INFO(STB_GLOBAL, STT_FUNC), .st_shndx = 1},
    .version = {.vd_flags = VER_FLG_BASE},
    .hash_table = {1, 2, 1, 0, 0},
    .names = VDSO_FUNCTION,
};

// The address of the vDSO is in the auxiliary vector, which follows the environment.
static void replace_vdso(char **environment) {
    vdso.symbols[1].st_value = (uintptr_t)clock_gettime - (uintptr_t)&vdso;
    while (*environment) environment++;
    for (Elf64_auxv_t *entry = (Elf64_auxv_t *)(environment + 1); entry->a_type != AT_NULL; entry++) {
        if (entry->a_type == AT_SYSINFO_EHDR) entry->a_un.a_val = (uintptr_t)&vdso;
    }
}

__attribute__((constructor)) static void start(int count, char **arguments, char **environment) {
    (void)count;
    (void)arguments;
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    int file = open(OFFSET_FILE, O_RDONLY);
    offset = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    if (offset == MAP_FAILED) abort();
    close(file);
    if (strcmp(program_invocation_short_name, "pebble") == 0) replace_vdso(environment);
}
