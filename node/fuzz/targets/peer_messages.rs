#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| shoal_node_replica::fuzzing::peer_messages(data));
