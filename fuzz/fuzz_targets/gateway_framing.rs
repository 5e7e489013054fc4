//! The libFuzzer entry point for `pbft_fuzz_targets::gateway_framing`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| pbft_fuzz_targets::gateway_framing::run(data));
