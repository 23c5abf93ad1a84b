//! Scripted faults that random runs produce too rarely or repair too soon.

use super::*;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in super::super) enum Scene {
    /// One follower receives nothing from the leader.
    OneWay,
    /// The leader receives nothing, but its own messages arrive.
    Deaf,
    /// The connection between the leader and a follower closes repeatedly.
    LoosePlug,
    /// The leader is away, and a follower has lost all its data.
    EmptyDisk,
}

impl World {
    pub(super) fn play(&mut self, scene: Scene) {
        self.is_repaired = true;
        self.plan.loss_per_mille = 0;
        self.run(Duration::from_secs(3));
        let Some(leader) = self.boards.iter().position(|board| board.lead.is_some()) else {
            return self.wrong("there is no leader".to_owned());
        };
        let other = (leader + 1) % self.boards.len();
        let leads = self.counts.leads;
        match scene {
            Scene::OneWay => self.blocked[leader][other] = true,
            Scene::Deaf => self.blocked.iter_mut().for_each(|row| row[leader] = true),
            Scene::LoosePlug => self.after(0, Event::Flap { a: leader, b: other }),
            Scene::EmptyDisk => return self.empty_disk(leader, other),
        }
        self.run(Duration::from_secs(6));
        let middle = self.history.len();
        self.run(Duration::from_secs(2));
        // A leader that has two-way contact with a majority must stay.
        let leads = self.counts.leads - leads;
        let entries = self.history.len() - middle;
        if leads != u64::from(scene == Scene::Deaf) || entries < 10 {
            self.wrong(format!("{scene:?}: {leads} other leaders, and {entries} entries in the last 2 s"));
        }
    }

    /// A lagging board and a board with a wiped disk would form a majority that lacks committed entries.
    fn empty_disk(&mut self, leader: usize, behind: usize) {
        self.blocked.iter_mut().for_each(|row| row[behind] = true);
        self.run(Duration::from_millis(400));
        let emptied = (leader + 2) % self.boards.len();
        self.crash(leader);
        self.crash(emptied);
        let members = self.boards[emptied].disk.folded.members.clone();
        let folded = FoldedPrefix { position: EntryPosition { term: 1, index: 1 }, members };
        self.boards[emptied].disk =
            Disk { folded, term_and_vote: TermAndVote { term: 1, vote: 0 }, ..Disk::default() };
        self.boards[leader].sleeps_until = self.now + Duration::from_secs(5);
        self.blocked.iter_mut().for_each(|row| row.fill(false));
        self.run(Duration::from_secs(5));
    }
}
