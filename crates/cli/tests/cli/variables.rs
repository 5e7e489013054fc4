//! Tests the warnings about unknown environment variables.

use crate::harness::Shell;

#[test]
fn every_variable_in_the_manual_pages_is_known_and_a_misspelt_one_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    assert_eq!(shell.line("man pages").code, 0);
    let names = shell.script("grep -roh 'PBFT_[A-Z_]*[A-Z]' pages | sort -u").leak();
    assert!(names.lines().count() > 20, "{names}");
    let shell = names.lines().fold(shell, |shell, name| shell.with(name, "1"));
    let warning = "pbft: warning: the variable PBFT_BACKUP_RECIPIENT is unknown and has no effect; the nearest known one is \
                   PBFT_BACKUP_RECIPIENTS\n";
    assert_eq!(shell.with("PBFT_BACKUP_RECIPIENT", "secret").line("version").stderr, warning);
}
