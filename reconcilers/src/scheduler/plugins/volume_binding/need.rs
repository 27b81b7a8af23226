//! What each claim of a pod needs from a node. It is worked out once for the pod, before any node is looked at.

use super::{Choice, VolumeBinding};
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::Cycle;
use crate::storage::{Claim, Class, FreeVolumes, Volume, annotation, volumes_reserved_for};
use crate::world::PodClaim;
use eventstore::Text;

/// The provisioner of a class whose volumes are all created by hand.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

#[derive(Clone, Debug)]
pub(super) struct Need {
    pub claim: Claim,
    pub source: Source,
}

#[derive(Clone, Debug)]
pub(super) enum Source {
    /// None: the claim's volume does not exist.
    Bound(Option<Box<Volume>>),
    /// The claim is not bound yet, but its volume is certain.
    Reserved(Box<Volume>),
    Open(Open),
}

/// A claim that takes a free volume, or else a new one.
#[derive(Clone, Debug)]
pub(super) struct Open {
    class: Class,
    /// For `FreeVolumes::smallest_on`. None: there is no free volume to look at.
    pub node_labels: Option<Vec<Text>>,
    selected_node: Option<Text>,
}

impl Need {
    /// Whether the provisioner has removed the selected node. A claim that waits for a pod reaches its provisioner only with one.
    pub fn was_refused(&self) -> bool {
        let meta = &self.claim.cached.meta;
        matches!(&self.source, Source::Open(open) if open.selected_node.is_none())
            && meta.annotation(annotation::STORAGE_PROVISIONER).is_some()
    }
}

impl Open {
    pub fn can_provision_on(&self, node: &NodeInfo) -> bool {
        self.class.provisioner != NO_PROVISIONER
            && self
                .selected_node
                .as_ref()
                .is_none_or(|name| *name == node.name)
            && self.class.allows(&node.cached)
    }
}

impl VolumeBinding {
    /// The error is the reason why no node can take the pod.
    pub(super) fn needs_of(&mut self, cycle: &Cycle<'_>) -> Result<Vec<Need>, String> {
        let budget = encoding::weight::Budget::default();
        for named in &cycle.pod.claims {
            let claim = cycle.world.get(&named.key(&cycle.cached.object.key));
            let charged = budget.charge(claim.map_or(0, |claim| claim.weight()));
            charged.map_err(|why| format!("the pod's PersistentVolumeClaims have {why}"))?;
        }
        let claims = cycle
            .pod
            .claims
            .iter()
            .map(|named| usable_claim(cycle, named));
        let mut claims = claims.collect::<Result<Vec<Claim>, String>>()?;
        claims.sort_by_key(|claim| claim.size);
        let need = |claim| {
            let source = self.source_of(cycle, &claim);
            let source = source.ok_or("pod has unbound immediate PersistentVolumeClaims")?;
            Ok(Need { claim, source })
        };
        claims.into_iter().map(need).collect()
    }

    /// None if it is up to the volume controller to bind the claim.
    fn source_of(&mut self, cycle: &Cycle<'_>, claim: &Claim) -> Option<Source> {
        let world = cycle.world;
        if let Some(volume) = claim.volume_key() {
            let bound = || Source::Bound(Volume::get(world, &volume).map(Box::new));
            return claim.is_bind_completed().then(bound);
        }
        let class =
            Class::get(world, claim.class_name()).filter(Class::waits_for_first_consumer)?;
        let reserved =
            volumes_reserved_for(world, claim.key()).filter(|volume| volume.is_pre_bound_to(claim));
        if let Some(volume) = reserved.min_by_key(|volume| volume.size) {
            return Some(Source::Reserved(Box::new(volume)));
        }
        let selected_node = match self.choices.get(claim.key()) {
            Some(Choice::Volume(volume)) => return Some(Source::Reserved(volume.clone())),
            Some(Choice::Provision(node)) => Some(node.clone()),
            None => claim.selected_node().map(Text::from),
        };
        self.capacities
            .load(world, claim.class_name(), &class.provisioner);
        let mut open = Open {
            class,
            node_labels: None,
            selected_node,
        };
        if open.selected_node.is_none() {
            open.node_labels = self
                .free
                .get_or_insert_with(|| FreeVolumes::of(world))
                .node_labels(claim);
        }
        Some(Source::Open(open))
    }
}

fn usable_claim(cycle: &Cycle<'_>, named: &PodClaim) -> Result<Claim, String> {
    let name = &named.name;
    let Some(cached) = cycle.world.get(&named.key(&cycle.cached.object.key)) else {
        return Err(if named.ephemeral {
            format!(
                "waiting for ephemeral volume controller to create the persistentvolumeclaim \"{name}\""
            )
        } else {
            format!("persistentvolumeclaim \"{name}\" not found")
        });
    };
    let claim = Claim::read(cached)
        .map_err(|why| format!("failed to decode persistentvolumeclaim \"{name}\": {why}"))?;
    if claim.phase == "Lost" {
        let volume = &claim.volume_name;
        return Err(format!(
            "persistentvolumeclaim \"{name}\" bound to non-existent persistentvolume \"{volume}\""
        ));
    }
    if cached.object.is_terminating() {
        return Err(format!("persistentvolumeclaim \"{name}\" is being deleted"));
    }
    if named.ephemeral {
        claim.check_owner(cycle.cached)?;
    }
    Ok(claim)
}
