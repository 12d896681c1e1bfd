//! Simulates one seed and prints its trace: `labkeeper-sim SEED [MUTATION] [SCENARIO] [Fast]`.

use labkeeper_sim::mutation::Mutation;
use labkeeper_sim::scenario::Scenario;
use labkeeper_sim::{RunOptions, simulate};
use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let seed: Option<u64> = args.first().and_then(|seed| seed.parse().ok());
    let mutation = args.iter().find_map(|name| Mutation::parse(name));
    let scenario = args.iter().find_map(|name| Scenario::parse(name));
    let is_fast = args.iter().any(|name| name == "Fast");
    let recognized = 1
        + usize::from(mutation.is_some())
        + usize::from(scenario.is_some())
        + usize::from(is_fast);
    let Some(seed) = seed.filter(|_| args.len() == recognized) else {
        eprintln!("usage: labkeeper-sim SEED [MUTATION] [SCENARIO] [Fast]");
        eprintln!(
            "MUTATION is one of {:?}, and SCENARIO is one of {:?}",
            Mutation::ALL,
            Scenario::ALL
        );
        return ExitCode::from(2);
    };
    let outcome = simulate(
        seed,
        RunOptions {
            mutation,
            scenario,
            is_fast,
            is_traced: true,
            ..RunOptions::default()
        },
    );
    outcome.trace.iter().for_each(|line| println!("{line}"));
    println!("{:?}", outcome.counts);
    if outcome.violation.is_some() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}
