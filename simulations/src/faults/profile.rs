//! Which faults a seed injects, how often and how hard. A seed that leaves some kinds out reaches states that a mix of all kinds keeps
//! interrupting (Groce et al. 2012, "Swarm Testing").

use super::lasting::LastingFault;
use crate::fakes::SimRng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultProfile {
    /// Scales how often a fault begins.
    pub frequency_percent: u64,
    /// The relative frequency of crashes, partitions, network faults, clock jumps and disk faults. Leaders are lost in any case.
    pub weights: [u64; 5],
    /// Scales the rates of lost, delayed and duplicated messages.
    pub network_percent: u64,
    /// Scales the rates of failed disk operations.
    pub disk_percent: u64,
    /// The chance that a partition is one-way, in parts per million.
    pub one_way_ppm: u64,
    /// The chance per step that a fault common to all servers begins.
    pub common_ppm: u64,
    /// The chance per step that a fault between servers and agents begins.
    pub agents_ppm: u64,
    /// A fault that never heals, and the second of the run at which it begins.
    pub lasting: Option<(LastingFault, u64)>,
}

impl FaultProfile {
    pub const FIXED: Self = Self {
        frequency_percent: 100,
        weights: [1; 5],
        network_percent: 100,
        disk_percent: 100,
        one_way_ppm: 0,
        common_ppm: 0,
        agents_ppm: 0,
        lasting: None,
    };

    /// `has_spare_server`: the cluster always keeps a majority without one of its servers.
    pub(crate) fn draw(rng: &SimRng, has_spare_server: bool) -> Self {
        let mut weights = [(); 5].map(|()| rng.one_of(&[0, 1, 1, 2, 4]));
        if weights == [0; 5] {
            weights = Self::FIXED.weights;
        }
        let lasting = rng.one_of(&LastingFault::ALL);
        let (earliest_s, latest_s) = lasting.begins_s();
        let lasting = (rng.below(3) > 0 && (has_spare_server || lasting.is_common()))
            .then(|| (lasting, rng.between(earliest_s, latest_s)));
        Self {
            frequency_percent: rng.one_of(&[40, 100, 150]),
            weights,
            network_percent: rng.one_of(&[25, 100, 200]),
            disk_percent: rng.one_of(&[25, 100, 150]),
            one_way_ppm: rng.one_of(&[0, 500_000, 900_000]),
            common_ppm: rng.one_of(&[0, 3_000, 6_000]),
            agents_ppm: 0,
            lasting,
        }
    }

    /// Draws an index into `weights`.
    pub(super) fn draw_kind(&self, rng: &SimRng) -> usize {
        let drawn = rng.below(self.weights.iter().sum());
        let ends = self.weights.iter().scan(0, |end, weight| {
            *end += weight;
            Some(*end)
        });
        ends.take_while(|end| *end <= drawn).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_drawn_by_weight() {
        let profile = FaultProfile {
            weights: [0, 1, 0, 4, 0],
            ..FaultProfile::FIXED
        };
        let (rng, mut drawn) = (SimRng::new(1, 1), [0; 5]);
        (0..1_000).for_each(|_| drawn[profile.draw_kind(&rng)] += 1);
        assert!(matches!(drawn, [0, 150..250, 0, 750..850, 0]), "{drawn:?}");
    }
}
