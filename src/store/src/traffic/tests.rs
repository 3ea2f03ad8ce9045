use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use procfs_core::FromRead as _;
use procfs_core::net::RouteEntries;
use tokio::time::Instant;
use zephyrfs_api_client::Visit;

use super::{Allowance, CalendarMonth, Direction, Flow, Lan, Month, Queue, Traffic};
use crate::Limits;

const DAY: Duration = Duration::from_hours(24);

fn sending_at(rate: u64) -> Arc<Traffic> {
    Traffic::new(Limits {
        upload_rate: Some(rate),
        ..Limits::default()
    })
}

/// Returns the bytes that have arrived, and the longest time without any.
async fn send(traffic: &Arc<Traffic>, client: u8, size: usize) -> (usize, Duration) {
    let parts = stream::iter(
        vec![0; size]
            .chunks(256 << 10)
            .map(Bytes::copy_from_slice)
            .collect::<Vec<_>>(),
    );
    let queue = Queue::Client(Some(IpAddr::from([192, 0, 2, client])));
    let mut body = traffic.pace(
        Direction::Sent,
        queue,
        Allowance::Reserve,
        parts.map(Ok::<_, Infallible>),
    );
    let (mut arrived, mut longest, mut last) = (0, Duration::ZERO, Instant::now());
    while let Some(Ok(slice)) = body.next().await {
        arrived += slice.len();
        longest = longest.max(last.elapsed());
        last = Instant::now();
    }
    (arrived, longest)
}

#[tokio::test(start_paused = true)]
async fn client_with_many_connections_stalls_nobody_at_the_lowest_rate() {
    let traffic = sending_at(32_000);
    let began = Instant::now();
    let greedy = join_all((0..64).map(|_| send(&traffic, 1, 100_000)));
    let (greedy, (_, modest_gap)) = tokio::join!(greedy, send(&traffic, 2, 400_000));
    // Clients give up after 20 s without progress from a node, and after 120 s for one transfer.
    assert!(modest_gap < Duration::from_secs(2), "{modest_gap:?}");
    assert!(
        greedy
            .iter()
            .all(|(size, gap)| *size == 100_000 && gap.as_secs() < 80)
    );
    let rate = traffic.month().used.sent / began.elapsed().as_secs();
    assert!((31_000..32_200).contains(&rate), "{rate}");
}

#[tokio::test(start_paused = true)]
async fn transfers_slow_down_for_traffic_that_could_not_wait() {
    let traffic = sending_at(100_000);
    let began = Instant::now();
    let sent = 1_000_000;
    traffic.note_requests(1, Flow { sent, received: 0 });
    crate::beside(send(&traffic, 1, 2_000_000), traffic.repay()).await;
    assert_eq!(began.elapsed().as_secs(), 31);
}

#[tokio::test(start_paused = true)]
async fn transfer_ends_with_the_monthly_traffic() {
    let traffic = Traffic::new(Limits {
        monthly_traffic: Some(10_000_000),
        ..Limits::default()
    });
    for (size, expected) in [(8_000_000, Allowance::Available), (500_000, Allowance::Reserve)] {
        assert_eq!(send(&traffic, 1, size).await.0, size);
        assert_eq!(traffic.allowance(), expected);
    }
    assert!(send(&traffic, 1, 5_000_000).await.0 < 1_000_000);
    assert_eq!(traffic.allowance(), Allowance::Exhausted);
    traffic.tick(DAY * 32, None);
    assert_eq!(traffic.allowance(), Allowance::Available);
}

/// Returns the days on which a month begins, for clocks that show these days since 1970.
fn resets(clocks: impl Fn(u64) -> [u64; 2]) -> Vec<u64> {
    let mut month = Month::default();
    let mut has_reset = |day| {
        let before = month.number;
        let calendar = CalendarMonth::by_all(clocks(day).map(|days| days * DAY.as_secs()));
        month.advance(DAY, calendar, Limits::default().longest_month);
        month = Month::from_line(month.to_line().as_bytes()).unwrap();
        month.number > before
    };
    (0..70).filter(|day| has_reset(*day)).collect()
}

#[test]
fn wrong_clock_neither_repeats_nor_prevents_the_end_of_a_month() {
    // 1 January 2027.
    const START: u64 = 20_819;
    assert_eq!(resets(|day| [START + day; 2]), [31, 59]);
    assert_eq!(resets(|day| [START + day * 40, START + day]), [31, 59]);
    assert_eq!(
        resets(|day| [START + day, (START + day) * (1 - day % 2)]),
        [31, 32, 60]
    );
    assert_eq!(resets(|day| [0, START + day]), [31, 63]);
    assert_eq!(
        resets(|day| [if day == 5 { 50_000 } else { START + day }; 2]),
        [5, 37, 59]
    );
}

#[test]
fn damaged_count_is_ignored() {
    let line = Month::default().to_line().into_bytes();
    assert_eq!(line.len(), Month::LINE_LENGTH);
    for position in 0..line.len() {
        let mut damaged = line.clone();
        damaged[position] ^= 1;
        assert_eq!(Month::from_line(&damaged), None, "{position}");
    }
}

#[test]
fn only_neighbors_behind_the_same_router_are_in_the_lan() {
    let router = u32::from_ne_bytes([192, 168, 1, 1]);
    let routes = format!(
        "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n\
         eth0 00000000 {router:08X} 0003 0 0 0 00000000 0 0 0\n\
         wg0 0000080A 00000000 0001 0 0 0 00FFFFFF 0 0 0\n"
    );
    let mask = Ipv4Addr::new(255, 255, 255, 0);
    let lan = Lan::of(
        &RouteEntries::from_read(routes.as_bytes()).unwrap().0,
        vec![([192, 168, 1, 5].into(), mask), ([10, 8, 0, 2].into(), mask)],
    );
    for ip in ["192.168.1.7", "::ffff:192.168.1.7"] {
        assert!(lan.contains(ip.parse().unwrap()), "{ip}");
    }
    for ip in [
        "192.168.1.1",
        "192.168.1.5",
        "192.168.2.7",
        "10.8.0.3",
        "127.0.0.1",
        "2001:db8::1",
    ] {
        assert!(!lan.contains(ip.parse().unwrap()), "{ip}");
    }
}

fn limited_to_100_mb() -> Arc<Traffic> {
    Traffic::new(Limits {
        monthly_traffic: Some(100_000_000),
        ..Limits::default()
    })
}

#[test]
fn visitors_get_a_quarter_whose_end_is_for_downloads_that_have_begun() {
    let traffic = limited_to_100_mb();
    let claim_all = |visit| -> Vec<_> {
        std::iter::from_fn(|| traffic.claim_for_visitor(visit, 1_000_000).ok()).collect()
    };
    let mut new = claim_all(Visit::New);
    let continued = claim_all(Visit::Continued);
    assert_eq!((new.len(), continued.len()), (14, 9));

    new[0].note_sent(1_000_000);
    drop((new, continued));
    let month = traffic.month();
    assert!((1_080_000..1_120_000).contains(&month.for_visitors), "{month:?}");

    let saved = Month::from_line(month.to_line().as_bytes()).unwrap();
    let line = month.to_visitors_line();
    assert_eq!(line.len(), Month::VISITORS_LINE_LENGTH);
    assert_eq!(saved.with_visitors(line.as_bytes()), month);
    traffic.tick(DAY * 32, None);
    assert_eq!(traffic.month().with_visitors(line.as_bytes()).for_visitors, 0);
}

#[tokio::test(start_paused = true)]
async fn visitors_never_get_the_reserve() {
    let traffic = limited_to_100_mb();
    send(&traffic, 1, 81_000_000).await;
    assert_eq!(traffic.allowance(), Allowance::Available);
    assert!(traffic.claim_for_visitor(Visit::New, 1).is_err());
    assert!(traffic.claim_for_visitor(Visit::Continued, 3_000_000).is_err());
    assert!(traffic.claim_for_visitor(Visit::Continued, 1_000_000).is_ok());
}
