//! The commands of pbft that launch test networks and liars.
