//! Checks the mesh after the faults have ended.

use base::NodeId;

use super::World;
use crate::containers::survey::require;
use crate::mesh::registry::{Item, Operation};
use crate::mesh::{SERVICES, Workload};

impl World {
    pub(super) fn mesh(&mut self) -> &mut Workload {
        self.mesh.as_mut().expect("the plan has a mesh")
    }

    /// Checks that all nodes have the acknowledged registry, accept changes, and serve every service.
    pub(super) fn check_mesh(&mut self) {
        self.eventually(|world| require(world.mesh().is_idle(), || "a request hangs".into()));
        while let Some(operation) = self.mesh().registry.next_setup() {
            let id = self.anyone();
            self.eventually(|world| world.operate(id, operation));
        }
        for id in self.ids() {
            Item::all()
                .for_each(|item| self.eventually(|world| world.operate(id, Operation::Get(item))));
        }
        self.eventually(World::compare_registries);
        for id in self.ids() {
            for service in 0..SERVICES.len() {
                self.eventually(|world| world.probe(id, service, false));
                self.eventually(|world| world.probe(id, service, true));
            }
        }
        for item in Item::all().filter(|item| item.is_optional()) {
            let id = self.anyone();
            self.eventually(|world| world.operate(id, Operation::Delete(item)));
        }
    }

    fn operate(&mut self, id: NodeId, operation: Operation) -> Result<(), String> {
        let request = self.mesh().registry.begin(operation);
        let response = self.fetch(id, &request);
        let is_done = self.mesh().registry.finish(operation, &response);
        require(is_done, || format!("node {id} answers {operation:?} with {}", response.status))
    }

    fn compare_registries(&mut self) -> Result<(), String> {
        let all: Vec<_> =
            self.ids().map(|id| self.get(id, "/v1/mesh/config")).collect::<Result<_, _>>()?;
        let are_equal = all.iter().all(|registry| *registry == all[0]);
        require(are_equal, || format!("the registries differ: {all:?}"))
    }

    fn probe(&mut self, id: NodeId, service: usize, is_routed: bool) -> Result<(), String> {
        let (number, request) = self.mesh().requests.begin("POST", service, is_routed);
        let response = self.fetch(id, &request);
        let is_served = self.mesh().requests.finish(number, &response);
        require(is_served, || {
            format!("node {id} answers {} with {}", request.line, response.status)
        })
    }
}
