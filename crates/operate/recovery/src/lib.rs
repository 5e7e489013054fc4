//! Saves, examines and restores the data of PBFT replicas, and founds a successor cluster.
