//! Proposes, approves and applies the changes of a PBFT cluster.
