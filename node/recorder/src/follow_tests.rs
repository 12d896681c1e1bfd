use super::*;
use crate::fixture::{Process, offer, stream, work};
use labkeeper_disk::simulated::Simulated;

const DAY: u64 = 86_400;

fn any(_: &str) -> bool {
    true
}

/// Takes all that there is; gives the seconds in the order in which they came, and how many portions it took.
fn follow(process: &Process, positions: &mut Positions) -> (Vec<i64>, usize) {
    let (mut seconds, mut count) = (vec![], 0);
    loop {
        let portions = process.recorder.follow(positions).expect("readable");
        if portions.is_empty() {
            return (seconds, count);
        }
        for portion in portions {
            process
                .recorder
                .read(&portion, any, |whose, samples| {
                    assert_eq!((whose.tag, whose.unit), ("cryo/bank/level", "mm"));
                    assert!(samples.iter().all(|(time, _)| *time <= portion.until_ms));
                    seconds.extend(samples.iter().map(|(time, _)| time / 1_000));
                    Ok(())
                })
                .expect("readable");
            assert_eq!(portion.positions.len(), 1, "one stream after the other");
            positions.extend(portion.positions);
            count += 1;
        }
    }
}

#[test]
fn whoever_follows_gets_everything_once_from_wherever_it_is() {
    let disk = Simulated::default();
    let mut process = Process::start(&disk, 0).expect("room");
    let mut slow = Positions::new();
    let mut quick = Positions::new();
    let mut followed = vec![];
    for (epoch, from) in [(7, 0), (8, 40), (9, DAY), (10, DAY + 50)] {
        let recording = process.record(epoch, from);
        work(&mut process, &recording, from..from + 3);
        followed.extend(follow(&process, &mut quick).0);
        work(&mut process, &recording, from + 3..from + 5);
        drop(recording);
        process.round(from + 6);
    }
    followed.extend(follow(&process, &mut quick).0);
    let expected: Vec<i64> = [0, 40, 86_400, 86_450].into_iter().flat_map(|from| from..from + 5).collect();
    assert_eq!(followed, expected);
    assert_eq!(follow(&process, &mut quick), (vec![], 0));
    // Somebody who comes a day later finds the first two in a file that has become one, and the others in memory.
    process.seal(&disk, DAY + 4_000).expect("room");
    process.recorder.head.write().shrink(0);
    let (mut seconds, _) = follow(&process, &mut slow);
    seconds.sort_unstable();
    assert_eq!(seconds, expected);
    assert_eq!(slow, quick);
    // One who had a part of a chunk that has left memory gets all of it again, and nothing else.
    let mut part = quick.clone();
    part.insert(stream(7), 3);
    assert_eq!(follow(&process, &mut part).0, (0..5).collect::<Vec<_>>());
}

#[test]
fn a_file_that_went_since_they_were_listed_is_not_passed_over() {
    let disk = Simulated::default();
    let mut process = Process::start(&disk, 0).expect("room");
    for (epoch, from) in [(7, 0), (8, DAY), (9, 2 * DAY)] {
        let recording = process.record(epoch, from);
        work(&mut process, &recording, from..from + 5);
        drop(recording);
        process.round(from + 6);
    }
    process.seal(&disk, 2 * DAY + 4_000).expect("room");
    let shelf = process.recorder.shelf(Tier::Samples).expect("files");
    let listed = || shelf.files().into_keys().collect::<Vec<_>>();
    let count = |names: Vec<_>| next::in_files(&shelf, names.into_iter(), |_| true).expect("readable").map(|chunks| chunks.len());
    let before = listed();
    assert_eq!(count(before.clone()), Some(2));
    shelf.forget(&before[..1]).expect("there");
    assert_eq!(count(before), None);
    assert_eq!(count(listed()), Some(1));
}

#[tokio::test]
async fn what_a_former_owner_recorded_beside_its_successor_is_not_sent_on() {
    let disks = [Simulated::default(), Simulated::default()];
    let mut cut_off = Process::start(&disks[0], 0).expect("room");
    let former = cut_off.record(7, 0);
    work(&mut cut_off, &former, 0..9);
    let mut process = Process::start(&disks[1], 0).expect("room");
    let recording = process.record(8, 5);
    work(&mut process, &recording, 5..7);
    let mut positions = Positions::new();
    assert_eq!(follow(&process, &mut positions).0, [5, 6]);
    let records = cut_off.recorder.records(&stream(7), 0, usize::MAX).expect("readable");
    assert!(process.keep(records).await);
    assert_eq!(follow(&process, &mut positions).0, (0..5).collect::<Vec<_>>());
}

#[test]
fn of_two_samples_in_one_millisecond_the_later_one_is_sent_on() {
    let mut process = Process::start(&Simulated::default(), 0).expect("room");
    let recording = process.record(7, 0);
    [1.0, 2.0].into_iter().for_each(|value| offer(&recording, 0, value));
    process.round(1);
    let portions = process.recorder.follow(&Positions::new()).expect("readable");
    let mut sent = vec![];
    let take = |_: Whose<'_>, samples: Vec<Sample>| {
        sent.extend(samples.into_iter().map(|(_, cell)| cell.number));
        Ok(())
    };
    process.recorder.read(&portions[0], any, take).expect("readable");
    assert_eq!(sent, [2.0]);
}
