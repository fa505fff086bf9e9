//! The schism binary: parses the command line, runs the subcommand and returns its exit code.
//!
//! The same binary runs inside a cluster as the sandbox, agent, client and built-in coordination
//! service. Start reading in `run/` (a single run) and `runner/` (many).

// The print macros panic on a broken pipe; `output` does not.
#![deny(clippy::print_stdout, clippy::print_stderr)]

// The layers, lowest first. Each imports only those before it, which `tests/import_cycles.py` checks.
mod definitions;

// One run.
mod run;

mod exact;

// Many runs.
mod runner;
mod strategies;

mod publish;

mod commands;

use std::convert::identity;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};

use commands::cli::{Cli, Command, ConclaveCommand};
use commands::{bench, cli, completion, exit_code_of};
use records::result::Exit;
use run::up::{self, control::Request};
use support::output;

fn main() -> ExitCode {
    // This process may be a sandbox or an agent, which must be dispatched before any thread exists.
    if let Some(code) = cluster::dispatch() {
        return code;
    }
    if let Some(code) = exact::guest::dispatch() {
        return code;
    }
    completion::complete_if_requested(Cli::command);
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            // `--help` and `--version` are not errors: clap prints them to stdout.
            let code = if error.use_stderr() {
                Exit::Usage as u8
            } else {
                0
            };
            drop(error.print());
            return ExitCode::from(code);
        }
    };
    if cli.verbose {
        output::enable_verbose();
    }
    if !cli.command.is_helper() {
        for (dir, error) in systems::scratch::remove_abandoned() {
            output::warning(format_args!(
                "cannot remove {}, which a killed command left: {error}",
                dir.display()
            ));
        }
    }
    let exit = match cli.command {
        Command::Run(args) => with_runtime_fallible(commands::run::run(*args)),
        Command::Assess(args) => with_runtime_fallible(commands::assess::assess(*args)),
        Command::Explore(args) => with_runtime_fallible(commands::explore::explore(*args)),
        Command::Sweep(args) => with_runtime_fallible(commands::sweep::sweep(*args)),
        Command::Up(args) => with_runtime_fallible(commands::up::up(&args)),
        Command::Exec(args) => {
            return block_on(commands::exec::exec(args))
                .unwrap_or(support::error::FAILED)
                .into();
        }
        Command::Fault { fault, control } => control_cluster(Request::Fault(fault), &control),
        Command::Heal { ids, control } => control_cluster(Request::Heal(ids), &control),
        Command::Status(control) => control_cluster(Request::Status, &control),
        Command::Relay { to } => exit_code_of(up::publish::relay(to)),
        Command::Plan(args) => with_runtime_fallible(commands::plan::plan(&args)),
        Command::Merge(args) => commands::merge::merge(&args),
        Command::Render(args) => commands::render::render(&args).unwrap_or_else(identity),
        Command::Trends(args) => commands::trends::trends(&args),
        Command::Compare(args) => commands::trends::compare(&args),
        Command::Serve(args) => with_runtime(commands::serve::serve(args)),
        Command::Prune(args) => commands::prune::prune(&args),
        Command::Publish(args) => with_runtime(commands::publish::publish(args)),
        Command::Verify(args) => with_runtime(commands::publish::verify(args)),
        Command::Power(args) => with_runtime_fallible(commands::power::power(args)),
        Command::Shrink(args) => with_runtime(commands::shrink::shrink(args)),
        Command::Replay(args) => {
            let code = block_on(commands::replay::replay(args));
            return code.unwrap_or(Exit::Harness as u8).into();
        }
        Command::Capture(args) => with_runtime_fallible(commands::capture::capture(args)),
        Command::Check(args) => with_runtime(commands::check::check(args)),
        Command::Doctor(args) => with_runtime_fallible(commands::doctor::doctor(args)),
        Command::List(args) => commands::list::list(&args),
        Command::Docs(args) => commands::docs::docs(&args),
        Command::Schema { file } => commands::docs::schema(file),
        Command::Bench(args) => with_runtime(bench::bench(args)),
        Command::Init(args) => commands::init::init(&args),
        Command::EnvFile { name, files } => commands::init::print_env_file_variable(&name, &files),
        Command::Withheld(args) => commands::init::print_withheld(&args),
        Command::Isolate {
            user,
            read,
            shared,
            host,
            command,
        } => {
            let Err(error) = run::isolate::exec(&user, &read, &shared, &host, &command);
            output::error(support::error::error_text(error));
            return support::error::FAILED.into();
        }
        Command::FileAccount { address, appends } => {
            let Err(error) = run::file_account::serve(address, appends);
            output::error(support::error::error_text(error));
            Exit::Harness
        }
        Command::Mock { port, forward } => serve_on_node(run::mock::serve(port, forward)),
        Command::Proxy { port, command } => serve_on_node(run::proxy::serve(port, command)),
        Command::ClientTest(args) => {
            with_runtime_fallible(commands::client_test::client_test(args))
        }
        Command::Install(args) => commands::install::install(&args).unwrap_or_else(|exit| exit),
        Command::Image(args) => with_runtime_fallible(commands::image::image(args)),
        Command::Clean(args) => with_runtime(commands::clean::clean(args)),
        Command::Client(args) => commands::client::client(&args),
        Command::Holder(args) => commands::client::holder(args),
        Command::Conclave(ConclaveCommand::Serve(args)) => exit_code_of(conclave::serve(args)),
        Command::Conclave(ConclaveCommand::Vault(args)) => exit_code_of(conclave::vault(args)),
        Command::EchoClient => exit_code_of(client_protocol::echo::respond_until_eof()),
        Command::Completions { shell } => completion::print_registration_script(shell),
    };
    ExitCode::from(exit as u8)
}

fn control_cluster(request: Request, args: &cli::ControlArgs) -> Exit {
    with_runtime_fallible(commands::control::control(request, args))
}

fn with_runtime(command: impl Future<Output = Exit>) -> Exit {
    block_on(command).unwrap_or(Exit::Harness)
}

/// Runs a server that ends only with an error.
fn serve_on_node(server: impl Future<Output = anyhow::Result<std::convert::Infallible>>) -> Exit {
    with_runtime(async {
        let Err(error) = server.await;
        output::error(support::error::error_text(error));
        Exit::Harness
    })
}

fn with_runtime_fallible(command: impl Future<Output = commands::CommandResult>) -> Exit {
    with_runtime(async { command.await.unwrap_or_else(identity) })
}

fn block_on<T>(command: impl Future<Output = T>) -> Option<T> {
    let failed = |error| output::error(format_args!("cannot start the async runtime: {error}"));
    let runtime = tokio::runtime::Runtime::new().map_err(failed).ok()?;
    let exit = runtime.block_on(command);
    // Leftover tasks, such as a writer blocked on a client, must not delay the exit.
    runtime.shutdown_background();
    Some(exit)
}
