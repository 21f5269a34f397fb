//! Checks containers while they run, and after the faults have ended.

use base::NodeId;

use super::World;
use crate::containers::programs::{self, App};
use crate::containers::survey::Survey;
use crate::containers::{Users, mover, owners, visit};
use crate::counts::Kind;
use crate::http::Response;
use crate::machine::slicer;
use crate::plan::Moment;

impl World {
    pub(super) fn users(&mut self) -> &mut Users {
        self.users.as_mut().expect("the plan has containers")
    }

    /// Checks the programs that have run or ended on a node, and its scheduler's state.
    pub(super) fn inspect_programs(&mut self, id: NodeId) {
        let Some(node) = self.node_mut(id) else { return };
        let check_kills = slicer(node).check_kills();
        let report = slicer(node).take_report();
        report.endings.iter().for_each(programs::check_ending);
        self.counts.add(Kind::Slices, report.slices);
        self.counts.add(Kind::Restores, report.restores);
        self.counts.add(Kind::RestoresInRequests, report.restores_in_requests);
        self.counts.add(Kind::RestoresInOpens, report.restores_in_opens);
        self.counts.add(Kind::EndingsCompared, report.endings.len() as u64);
        self.counts.add(Kind::CheckKills, report.check_kills);
        self.counts.add(Kind::SlicesWithoutLease, report.slices_without_lease);
        report.ran.into_iter().for_each(|epoch| self.placements.note_slice(id, epoch));
        if report.has_frozen {
            self.react(Moment::Frozen, id);
        }
        let scheduler = self.machines[usize::from(id.get()) - 1].scheduler().expect("it is on");
        let failures = scheduler.status(self.now).counters.failures;
        assert!(failures <= check_kills, "complete state: a program has failed on node {id}");
        if let Some(moments) = self.placements.follow(scheduler.state(), &mut self.counts) {
            self.note_epochs();
            moments.into_iter().for_each(|(moment, id)| self.react(moment, id));
        }
    }

    /// Checks that everything that is wanted runs and works, and that nothing runs once it is deleted.
    pub(super) fn check_containers(&mut self) {
        self.eventually(|world| match world.streams.are_all_over() {
            true => Ok(()),
            false => Err(format!("a connection hangs: {}", world.streams.describe())),
        });
        let survey = self.eventually(World::survey);
        let has_web = survey.has(App::Web);
        for app in [App::Sum, App::Web, App::Relay] {
            if survey.has(app) && (app != App::Relay || has_web) {
                self.eventually(|world| world.visit(app));
            }
        }
        for app in App::OWNERS {
            let before = self.value_of(app).len();
            self.eventually(|world| match world.value_of(app).len() > before {
                true => Ok(()),
                false => Err(format!("{app:?} does not write")),
            });
        }
        self.users().operator.plan_deletions();
        self.eventually(World::survey);
        for app in App::OWNERS {
            let owners = owners::check(app.name(), &self.value_of(app));
            self.counts.add(Kind::Takeovers, owners - 1);
        }
    }

    /// What the nodes report, if that is what the operator wants.
    fn survey(&mut self) -> Result<Survey, String> {
        if let Some(request) = self.users().operator.request() {
            return Err(format!("{} does not succeed", request.line));
        }
        let id = self.anyone();
        if let Some(key) = self.placements.drained() {
            let Response { status, .. } = self.fetch(id, &mover::drain("DELETE", key.0.into()));
            return Err(format!("node {key} stays drained: {status}"));
        }
        let (containers, images) = (self.get(id, "/v1/containers")?, self.get(id, "/v1/images")?);
        let nodes = self.ids().map(|id| Ok((id, self.get(id, "/v1/schedule")?)));
        let survey = Survey { containers, images, nodes: nodes.collect::<Result<_, String>>()? };
        survey.check(&self.users().operator).map(|()| survey)
    }

    fn visit(&mut self, app: App) -> Result<(), String> {
        let id = self.anyone();
        let response = self.fetch(id, &visit(app));
        // The log of a program that has ended is lost with the memory of its node.
        let is_lost = app == App::Sum && response.status == 200 && response.body.is_empty();
        if is_lost || self.users().check_visit(app, &response) {
            return Ok(());
        }
        let text = String::from_utf8_lossy(&response.body);
        Err(format!("node {id} answers for {app:?}: {} {text}", response.status))
    }

    /// The value of the key with the name of an app.
    fn value_of(&mut self, app: App) -> Vec<u8> {
        let id = self.anyone();
        match self.request(id, vec!["GET".into(), app.name().into()]) {
            kv::Reply::Bulk(value) => value.to_vec(),
            kv::Reply::Nil => Vec::new(),
            other => panic!("liveness: node {id} answers {other:?}"),
        }
    }
}
