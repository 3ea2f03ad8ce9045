//! Compares the help of released programs with today's: commands, flags, variables, defaults and possible values must stay.

use std::collections::BTreeSet;
use std::path::Path;

use zephyrfs_tests::{binary, run_to_end};

use super::current_release;

/// Facts such as `man-pages --help` or `--scrub default: 14d`.
type Facts = BTreeSet<String>;

/// Defaults that have changed on purpose. The changelog must name them.
const CHANGED: [&str; 2] = [
    "--relay-ports default: 9401-9450",
    "relay --relay-ports default: 9401-9450",
];

/// The content of one command's help.
#[derive(Debug, Default)]
struct Help {
    subcommands: Vec<String>,
    facts: Facts,
}

impl Help {
    fn parse(text: &str) -> Self {
        let mut help = Self::default();
        let mut section = "";
        let mut flag = "";
        for line in text.lines() {
            let content = line.trim_start();
            let indent = line.len() - content.len();
            let mut words = content.split([' ', ',']).filter(|word| !word.is_empty());
            if content.is_empty() {
                continue;
            } else if indent == 0 {
                section = content;
                flag = "";
            } else if section == "Commands:" && indent == 2 {
                help.subcommands.extend(words.next().map(str::to_owned));
            } else if content.starts_with('-') && indent <= 6 {
                for name in words.take_while(|word| word.starts_with('-')) {
                    flag = name;
                    help.facts.insert(name.to_owned());
                }
            } else if let Some(item) = content.strip_prefix("- ") {
                let value = item.split(':').next().unwrap();
                help.facts.insert(format!("{flag} value: {value}"));
            }
            for note in content.split('[').filter_map(|rest| rest.split_once(']')) {
                help.add_note(flag, note.0);
            }
        }
        help.subcommands.retain(|name| name != "help");
        help
    }

    /// Adds a note in brackets, such as `env: STORE_ID=`.
    fn add_note(&mut self, flag: &str, note: &str) {
        match note.split_once(": ") {
            Some(("possible values", values)) => {
                let facts = values.split(", ").map(|value| format!("{flag} value: {value}"));
                self.facts.extend(facts);
            }
            // A default with several words is a description, which may be reworded.
            Some(("env" | "default", value)) if !value.contains(' ') => {
                self.facts.insert(format!("{flag} {note}"));
            }
            Some(_) | None => {}
        }
    }
}

/// Returns the facts of a program and all its subcommands.
async fn facts(program: &Path) -> Facts {
    let mut facts = Facts::new();
    let mut commands = vec![String::new()];
    while let Some(command) = commands.pop() {
        let arguments: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
        let ended = run_to_end(program.to_str().unwrap(), &arguments, &[]).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        let help = Help::parse(&ended.stdout);
        facts.extend(help.facts.iter().map(|fact| format!("{command}{fact}")));
        commands.extend(help.subcommands.iter().map(|name| format!("{command}{name} ")));
    }
    facts
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn flags_of_released_programs_keep_their_variables_and_defaults() {
    // One known fact for each program shows that its help was understood.
    let programs = [
        ("coordinator", "file put --output value: json"),
        ("store", "--scrub default: 14d"),
        ("gateway", "access-key --gateway-key env: GATEWAY_KEY_FILE="),
    ];
    for (program, known) in programs {
        let current = facts(&binary(program)).await;
        let release = current_release();
        let released = facts(&release.binary(program)).await;
        assert!(released.contains(known), "{released:#?}");
        let mut missing: Vec<&String> = released.difference(&current).collect();
        missing.retain(|fact| !CHANGED.contains(&fact.as_str()));
        assert!(
            missing.is_empty(),
            "{program} lacks these of {release}: {missing:#?}"
        );
    }
}
