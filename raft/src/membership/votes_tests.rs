use super::*;

fn nodes(ids: &[NodeId]) -> Nodes {
    ids.iter().copied().collect()
}

/// A leader 1 that all members of the site can be asked by, and that hears all of them.
fn view(votes: &[NodeId], learners: &[NodeId], site: &[NodeId]) -> View {
    let ready = votes.iter().chain(learners).copied().collect();
    View { leader: 1, votes: vec![nodes(votes)], learners: nodes(learners), site: nodes(site), ready }
}

/// What the consensus makes of a change.
fn make(view: &mut View, change: Change) {
    match change {
        Change::Finish => {
            let before: Nodes = view.votes.iter().flatten().copied().collect();
            view.votes = view.votes.split_off(view.votes.len() - 1);
            view.learners.extend(before.difference(&view.votes[0]));
        }
        Change::Votes(votes) => {
            assert!(!votes.is_empty(), "nobody would vote: {view:?}");
            view.learners = view.learners.union(&view.votes[0]).filter(|id| !votes.contains(id)).copied().collect();
            view.votes = vec![votes];
        }
        Change::Drop(nodes) => view.learners.retain(|id| !nodes.contains(id)),
    }
}

#[test]
fn a_change_that_was_begun_is_finished_before_anything_else() {
    let begun = View { votes: vec![nodes(&[1, 2]), nodes(&[1, 2, 3])], ..view(&[1, 2], &[], &[1, 2, 3]) };
    assert_eq!(begun.due(), Some(Change::Finish));
}

#[test]
fn nobody_votes_who_does_not_answer_or_lacks_the_log() {
    let silent = View { ready: nodes(&[1]), ..view(&[1], &[2, 3], &[1, 2, 3]) };
    assert_eq!(silent.due(), None);
}

#[test]
fn whoever_the_site_removed_loses_vote_and_log_and_is_not_taken_back() {
    let mut removed = view(&[1, 2, 3], &[], &[1, 2]);
    let mut changes = vec![];
    while let Some(change) = removed.due() {
        changes.push(change.clone());
        make(&mut removed, change);
        assert!(!removed.votes[0].contains(&3), "{changes:?}");
    }
    assert_eq!(changes.last(), Some(&Change::Drop(nodes(&[3]))));
}

#[test]
fn a_leader_that_is_removed_leaves_the_votes_to_those_who_have_the_log() {
    let alone = view(&[1], &[2], &[2]);
    assert_eq!(alone.due(), Some(Change::Votes(nodes(&[2]))));
    let nobody = View { ready: nodes(&[1]), ..alone };
    assert_eq!(nobody.due(), None, "the log would be lost");
}

#[test]
fn votes_are_odd_and_the_second_node_waits_for_the_third() {
    let voting = (1..=9).map(|count| {
        let all: Vec<NodeId> = (1..=count).collect();
        let mut site = view(&[1], &all[1..], &all);
        while let Some(change) = site.due() {
            make(&mut site, change);
        }
        site.votes[0].len()
    });
    assert_eq!(voting.collect::<Vec<_>>(), [1, 1, 3, 3, 5, 5, 7, 7, 7]);
    assert_eq!(view(&[1], &[2, 3], &[1, 2, 3]).due(), Some(Change::Votes(nodes(&[1, 2, 3]))), "both in one change");
}

#[test]
fn two_votes_of_an_older_version_stay_until_a_third_node_comes() {
    assert_eq!(view(&[1, 2], &[], &[1, 2]).due(), None);
    assert_eq!(view(&[1, 2], &[3], &[1, 2, 3]).due(), Some(Change::Votes(nodes(&[1, 2, 3]))));
}

/// From every state of five nodes: changes come to an end, and there is somebody who votes at every step.
#[test]
fn every_state_comes_to_rest_with_votes_where_they_should_be() {
    let subset = |bits: u32| (1..=5).filter(|id| bits >> (id - 1) & 1 == 1).collect::<Nodes>();
    for (votes, learners) in (1..32).flat_map(|votes| (0..32).map(move |learners| (votes, learners & !votes))) {
        for (site, ready) in (1..32).flat_map(|site| (0..32).map(move |ready| (site, ready | 1))) {
            let began =
                View { leader: 1, votes: vec![subset(votes)], learners: subset(learners), site: subset(site), ready: subset(ready) };
            let mut now = began.clone();
            for step in 0.. {
                assert!(step < 5, "never ends: {began:?}");
                let Some(change) = now.due() else { break };
                make(&mut now, change);
            }
            let can = now.votes[0].iter().chain(&now.learners).any(|id| now.site.contains(id) && now.ready.contains(id));
            assert!(!can || now.votes[0].is_subset(&now.site), "a stranger votes: {began:?} -> {now:?}");
            assert!(now.votes[0].iter().all(|id| began.votes[0].contains(id) || now.ready.contains(id)), "{began:?} -> {now:?}");
        }
    }
}

#[test]
fn leadership_goes_to_a_ready_voter_with_less_against_it_and_rests_there() {
    let view =
        |ready: &[NodeId]| View { leader: 1, votes: vec![[1, 2, 3].into()], ready: ready.iter().copied().collect(), ..View::default() };
    assert_eq!(view(&[1, 3, 4]).better_leader(|id| id == 1), Some(3));
    assert_eq!(view(&[1, 4]).better_leader(|id| id == 1), None, "the only other one has no vote");
    assert_eq!(view(&[1, 2, 3]).better_leader(|_| true), None, "all disks are slow");
}
