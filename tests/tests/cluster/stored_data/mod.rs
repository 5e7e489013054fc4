//! Data written by each release opens whole. `tests/fixtures/write` says what the archives hold.

mod consortium;
mod founders;
mod networks;
mod organisations;
mod program;
mod safeguards;
mod sealed;

use pbft_localnet::Process;
use pbft_tests::{free_port, pbft, pbftd};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// One network in an unpacked copy of an archive.
pub struct Stored {
    pub folder: PathBuf,
    _copy: TempDir,
}

impl Stored {
    /// Unpacks a release's archive, and moves the network in its directory `part` to free ports.
    pub fn unpack(release: &str, part: &str) -> Self {
        let copy = tempfile::tempdir().unwrap();
        let archive = format!("{}/fixtures/{release}.tar.xz", env!("CARGO_MANIFEST_DIR"));
        assert!(Command::new("tar").args(["-xJpf", &archive]).current_dir(&copy).status().unwrap().success());
        let (folder, addresses) = (copy.path().join(part), [(); 4].map(|()| free_port()));
        let first: toml::Table = fs::read_to_string(folder.join("net/replica-0/config.toml")).unwrap().parse().unwrap();
        let old = |id: usize| first["replicas"][id].as_str().unwrap();
        let configs = fs::read_dir(folder.join("net")).unwrap().map(|home| home.unwrap().path().join("config.toml"));
        for path in configs.filter(|path| path.exists()) {
            // In two passes, because a free port may be one of the old ones.
            let marked =
                (0..4).fold(fs::read_to_string(&path).unwrap(), |text, id| text.replace(old(id), &format!("REPLICA-{id}")));
            let config = (0..4).fold(marked, |text, id| text.replace(&format!("REPLICA-{id}"), &addresses[id].to_string()));
            fs::write(path, config).unwrap();
        }
        Self { folder, _copy: copy }
    }

    /// Runs `pbft` in the folder, and returns its JSON output. The command must succeed.
    pub fn pbft(&self, arguments: &str) -> Value {
        let mut command = pbft();
        command.args(arguments.split(' ')).args(["-o", "json"]).current_dir(&self.folder);
        let output = command.env("PBFT_HOME", "net/client-0").env("PBFT_TIMEOUT", "90s").output().unwrap();
        assert!(output.status.success(), "pbft {arguments}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Calls the network's program as client 0, and returns the JSON output.
    pub fn call(&self, operation: &str) -> Value {
        let mut command = pbft();
        command.args(["call", operation, "--home", "net/client-0", "--timeout", "90s", "-o", "json"]);
        serde_json::from_slice(&command.current_dir(&self.folder).output().unwrap().stdout).unwrap()
    }

    /// Has the first operator post a change, and the next two approve it, which makes it.
    pub fn agree(&self, arguments: &str) {
        let posted = self.pbft(&format!("{arguments} --post --home net/operator"));
        let id = posted["digest"].as_str().unwrap();
        let applied =
            [1, 2].map(|number| self.pbft(&format!("proposal approve {id} --home net/operator-{number}"))["applied"] == true);
        assert_eq!(applied, [false, true]);
    }

    /// The output that the release gave.
    fn expected(&self, name: &str) -> Value {
        serde_json::from_slice(&fs::read(self.folder.join(format!("expected/{name}.json"))).unwrap()).unwrap()
    }

    /// Asserts that a command prints everything that the release printed.
    fn assert_output(&self, arguments: &str, name: &str) {
        let (mut actual, expected) = (self.pbft(arguments), self.expected(name));
        // A later release may warn of more.
        if let (Some(Value::Array(warnings)), Some(released)) = (actual.get_mut("warnings"), expected["warnings"].as_array()) {
            warnings.retain(|warning| released.contains(warning));
        }
        assert!(includes(&actual, &expected), "pbft {arguments}\nprints   {actual}\nexpected {expected}");
    }

    /// Asserts that the running network has the entries that the release listed, with their revisions.
    fn assert_entries(&self) {
        let range = self.pbft("range  --from-key");
        assert!(includes(&range["kvs"], &self.expected("range")["kvs"]), "{range}");
    }

    /// Starts the replicas.
    pub fn start(&self) -> Vec<Process> {
        (0..4).map(|id| self.start_home(&format!("net/replica-{id}"))).collect()
    }

    /// Starts the replica of one home.
    pub fn start_home(&self, home: &str) -> Process {
        let home = self.folder.join(home);
        Process::spawn(pbftd().args(["start", "--home"]).arg(&home), home.join("log")).unwrap()
    }

    /// Replaces the file or directory `to` by a copy of `from`, and returns its path.
    pub fn copy(&self, from: &str, to: &str) -> PathBuf {
        let succeeds = |command: &mut Command| command.current_dir(&self.folder).status().unwrap().success();
        assert!(succeeds(Command::new("rm").args(["-rf", to])) && succeeds(Command::new("cp").args(["-Rp", from, to])));
        self.folder.join(to)
    }

    /// Runs a command line of `pbft` or `pbftd` in the folder. Returns the exit code and all output.
    pub fn run(&self, line: &str) -> (i32, String) {
        let (program, arguments) = line.split_once(' ').unwrap();
        let mut command = if program == "pbftd" { pbftd() } else { pbft() };
        let output = command.args(arguments.split(' ')).current_dir(&self.folder).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    /// Asserts that a command line exits with `code` and prints `words`.
    #[track_caller]
    pub fn assert_exit(&self, line: &str, code: i32, words: &str) {
        let (found, output) = self.run(line);
        assert!(found == code && output.contains(words), "{line}: expected {code} and {words:?}, found {found}: {output}");
    }
}

/// Whether `actual` has all of `expected`. Later releases may add keys, and reword the sentence under `reason`.
fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().all(|(key, value)| actual.get(key).is_some_and(|actual| key == "reason" || includes(actual, value)))
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len() && actual.iter().zip(expected).all(|(actual, expected)| includes(actual, expected))
        }
        _ => actual == expected,
    }
}
