//! The stock binary: a complete node without embedded functions.

fn main() -> std::process::ExitCode {
    fogfun::run_stock()
}
