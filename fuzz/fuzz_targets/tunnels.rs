//! The libFuzzer entry point for `pbft_fuzz_targets::tunnels`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| pbft_fuzz_targets::tunnels::run(data));
