//! Chromium without a window, driven with the WebDriver protocol. It needs few requests of it, and the clients on crates.io
//! would change features of crates that the coordinator uses.

use std::env;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{ReservedPorts, Rest, until_ok};

/// Longer than any command takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Name of the member with the id of an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

pub(super) const TAB: char = '\u{e004}';
pub(super) const ENTER: char = '\u{e007}';
pub(super) const ESCAPE: char = '\u{e00c}';

/// A browser with one tab.
pub(super) struct Browser {
    driver: Child,
    api: Rest,
    session: String,
    _profile: TempDir,
    _reserved: ReservedPorts,
}

impl Browser {
    /// Starts the browser and opens a page.
    pub(super) async fn open(url: &str) -> Self {
        let chromium = find("chromium");
        let profile = TempDir::new().unwrap();
        // With port 0, the driver takes any port for IPv6, and exits if that one is in use for IPv4.
        let reserved = ReservedPorts::acquire();
        let [port] = reserved.first();
        let mut driver = Command::new(find("chromedriver"))
            .arg(format!("--port={port}"))
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            // A killed browser leaves files behind, which are deleted with its profile.
            .env("TMPDIR", profile.path())
            // The browser joins this group, so that both end together.
            .process_group(0)
            .spawn()
            .unwrap();
        let output = BufReader::new(driver.stdout.take().unwrap());
        let has_started = output
            .lines()
            .map_while(Result::ok)
            .inspect(|line| println!("chromedriver: {line}"))
            .any(|line| line.contains("started successfully"));
        assert!(has_started, "chromedriver has exited");
        let mut arguments = vec![
            "--headless".to_owned(),
            "--disable-gpu".to_owned(),
            "--disable-quic".to_owned(),
            "--no-first-run".to_owned(),
            "--disable-background-networking".to_owned(),
            "--disable-component-update".to_owned(),
            "--disable-sync".to_owned(),
            format!("--user-data-dir={}", profile.path().display()),
        ];
        if rustix::process::geteuid().is_root() {
            arguments.push("--no-sandbox".to_owned());
        }
        let mut browser = Self {
            driver,
            api: Rest::new(format!("http://127.0.0.1:{port}"), TIMEOUT),
            session: "/session".to_owned(),
            _profile: profile,
            _reserved: reserved,
        };
        let options = json!({"binary": chromium, "args": arguments});
        let capabilities = json!({"acceptInsecureCerts": true, "goog:chromeOptions": options});
        let body = json!({"capabilities": {"alwaysMatch": capabilities}});
        let session = browser.command("", &body).await.unwrap();
        browser.session = format!("/session/{}", session["sessionId"].as_str().unwrap());
        browser.resize(1280, 900).await;
        browser.command("/url", &json!({"url": url})).await.unwrap();
        browser
    }

    async fn command(&self, path: &str, body: &Value) -> Result<Value, String> {
        let response = self.api.post(&format!("{}{path}", self.session), body).await;
        let value = response.body["value"].clone();
        if response.status == 200 {
            Ok(value)
        } else {
            Err(value["message"].to_string())
        }
    }

    /// Changes the size of the page.
    pub(super) async fn resize(&self, width: u32, height: u32) {
        let metrics = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        let body = json!({"cmd": "Emulation.setDeviceMetricsOverride", "params": metrics});
        self.command("/goog/cdp/execute", &body).await.unwrap();
    }

    /// Returns the value of a JavaScript expression.
    pub(super) async fn evaluate(&self, expression: &str) -> Result<Value, String> {
        let body = json!({"script": format!("return {expression}"), "args": []});
        self.command("/execute/sync", &body).await
    }

    /// Waits until a JavaScript expression is true.
    pub(super) async fn until(&self, expression: &str) {
        until_ok(expression, async || match self.evaluate(expression).await? {
            Value::Bool(true) => Ok(()),
            other => Err(other.to_string()),
        })
        .await;
    }

    /// Returns the visible text of the first element that matches a CSS selector.
    pub(super) async fn text(&self, selector: &str) -> Result<String, String> {
        let text = self
            .evaluate(&format!("document.querySelector({selector:?})?.innerText"))
            .await?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the text of an element contains all of these.
    pub(super) async fn until_text(&self, selector: &str, expected: &[&str]) {
        until_ok(&format!("{selector} contains {expected:?}"), async || {
            let text = self.text(selector).await?;
            if expected.iter().all(|part| text.contains(part)) {
                Ok(())
            } else {
                Err(format!("it contains {text:?}"))
            }
        })
        .await;
    }

    /// Clicks on an element as soon as it can be clicked. `path` is an XPath expression.
    pub(super) async fn click(&self, path: &str) {
        until_ok(&format!("{path} can be clicked"), async || {
            let element = self.find(path).await?;
            // The sticky header may cover the element. Clicks on disabled elements have no effect and no error.
            let script = "arguments[0].scrollIntoView({block: 'center', behavior: 'instant'}); \
                          return arguments[0].disabled === true";
            let body = json!({"script": script, "args": [{ELEMENT: element}]});
            let is_disabled = self.command("/execute/sync", &body).await?;
            if is_disabled == json!(true) {
                return Err("it is disabled".to_owned());
            }
            self.command(&format!("/element/{element}/click"), &json!({}))
                .await
        })
        .await;
    }

    /// Clicks on the button that begins with this text.
    pub(super) async fn press(&self, text: &str) {
        // A dialog makes the rest of the page inert.
        self.click(&format!(
            "(//dialog[@open]//button[starts-with(normalize-space(), '{text}')] | \
             //div[@id='page']//button[starts-with(normalize-space(), '{text}')])[last()]"
        ))
        .await;
    }

    async fn find(&self, path: &str) -> Result<String, String> {
        let found = self
            .command("/element", &json!({"using": "xpath", "value": path}))
            .await?;
        Ok(found[ELEMENT].as_str().unwrap_or_default().to_owned())
    }

    /// Types text into the element that has the focus.
    pub(super) async fn type_text(&self, text: &str) {
        let press = |key: char| {
            [
                json!({"type": "keyDown", "value": key}),
                json!({"type": "keyUp", "value": key}),
            ]
        };
        let keys: Vec<Value> = text.chars().flat_map(press).collect();
        let body = json!({"actions": [{"type": "key", "id": "keyboard", "actions": keys}]});
        self.command("/actions", &body).await.unwrap();
    }

    /// Types text into a field.
    pub(super) async fn fill(&self, path: &str, text: &str) {
        self.click(path).await;
        self.type_text(text).await;
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // They may have ended already.
        let group = format!("-{}", self.driver.id());
        let _killed = zephyrfs_tests::send_signal("KILL", group);
        let _ended = self.driver.wait();
    }
}

/// Finds a program on `PATH`.
fn find(program: &str) -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path)
        .map(|folder| folder.join(program))
        .find(|file| file.exists());
    found.unwrap_or_else(|| panic!("{program} is required: install chromium and chromium-driver"))
}
