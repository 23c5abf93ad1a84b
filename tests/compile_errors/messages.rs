//! Each mistake in an object is a compile error at the user's line. `TRYBUILD=overwrite` stores new messages.

#[test]
fn each_mistake_has_its_message() {
    trybuild::TestCases::new().compile_fail("cases/*.rs");
}
