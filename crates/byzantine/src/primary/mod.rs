//! Strategies that abuse the role of the primary.

pub mod belated;
pub mod body_withholder;
pub mod censor;
pub mod equivocator;
pub mod hole_maker;
pub mod malformed_batch;
pub mod mute_primary;
pub mod padder;
pub mod poison_batch;
pub mod reorderer;
pub mod slow_primary;
pub mod split_commit;
pub mod stranger;
pub mod swapper;
pub mod time_racer;
pub mod usurper;
pub mod window_racer;
