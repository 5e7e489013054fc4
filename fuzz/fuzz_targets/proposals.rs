//! The libFuzzer entry point for `pbft_fuzz_targets::proposals`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| pbft_fuzz_targets::proposals::run(data));
