//! Internal to the PBFT programs: the table of the built-in services.
