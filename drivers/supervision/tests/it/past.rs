//! A child that is killed has failed, and what has happened to a child is kept.

use crate::support::{Play, Stage, quiet, spec};
use labkeeper_supervision::{CommandError, Strategy};

#[tokio::test(start_paused = true)]
async fn a_kill_counts_as_a_failure_up_to_the_supervisors_end() {
    let stage = Stage::default();
    let play = Play::begin(spec(Strategy::RestForOne, vec![stage.child("a"), stage.child("b")])).await;
    assert_eq!((play.row("lab").strategy, play.row("lab/a").strategy), (Some(Strategy::RestForOne), None));
    for count in 1..=3 {
        play.system.kill("lab/a", "a drill").await.unwrap();
        quiet().await;
        assert_eq!((play.row("lab/a").restarts_in_window, play.row("lab/b").restarts), (count, count as u64));
    }
    play.system.quarantine("lab/b", "it smells").await.unwrap();
    assert_eq!(play.system.kill("lab/b", "a drill").await, Err(CommandError::NotRunning("lab/b".into())));
    play.system.kill("lab/a", "one too many").await.unwrap();
    assert_eq!(play.outcome().await.unwrap_err().reason.to_string(), "failed: one too many");
}

#[tokio::test(start_paused = true)]
async fn the_latest_ends_are_kept_and_no_more() {
    let stage = Stage::default();
    let play = Play::begin(spec(Strategy::OneForOne, vec![stage.child("a")])).await;
    for _ in 0..20 {
        play.system.restart("lab/a").await.unwrap();
        quiet().await;
    }
    let past = play.system.past("lab/a").unwrap();
    assert_eq!(past.exits.iter().map(|exit| exit.generation).collect::<Vec<_>>(), (5..=20).rev().collect::<Vec<_>>());
    assert!(past.wakes > 20, "each incarnation was woken");
    play.end().await.unwrap();
}
