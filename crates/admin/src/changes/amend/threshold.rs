//! Chooses the threshold for a changed number of operators, so that adding operators does not weaken the cluster.

use pbft_message::Configuration;

/// A threshold of k out of m operators.
#[derive(Clone, Copy, Debug)]
struct Ratio {
    threshold: usize,
    operators: usize,
}

impl Ratio {
    fn of(configuration: &Configuration) -> Self {
        Self { threshold: configuration.threshold() as usize, operators: configuration.amended().operators.len() }
    }

    /// The lowest threshold for this many operators that is no smaller a share.
    fn threshold_for(self, operators: usize) -> usize {
        self.threshold.saturating_mul(operators).div_ceil(self.operators.max(1))
    }
}

/// The threshold for this many operators that keeps the ratio which the cluster chose last.
pub fn kept_threshold(current: &Configuration, operators: usize) -> u32 {
    let mut ratios: Vec<Ratio> = current.history().map(Ratio::of).collect();
    ratios.reverse();
    let threshold = last_chosen(&ratios).map_or(1, |ratio| ratio.threshold_for(operators));
    u32::try_from(threshold).unwrap_or(u32::MAX)
}

/// The newest ratio that does not follow from an earlier one. Rounding up from the present ratio each time would end in unanimity.
fn last_chosen(oldest_first: &[Ratio]) -> Option<Ratio> {
    let follows = |chosen: Ratio, next: Ratio| chosen.threshold_for(next.operators) == next.threshold;
    oldest_first.iter().copied().reduce(|chosen, next| if follows(chosen, next) { chosen } else { next })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The thresholds after changes to these numbers of operators.
    fn thresholds(history: &[(usize, usize)], counts: &[usize]) -> Vec<usize> {
        let mut ratios: Vec<Ratio> = history.iter().map(|&(threshold, operators)| Ratio { threshold, operators }).collect();
        for &operators in counts {
            ratios.push(Ratio { threshold: last_chosen(&ratios).unwrap().threshold_for(operators), operators });
        }
        ratios[history.len()..].iter().map(|ratio| ratio.threshold).collect()
    }

    #[test]
    fn the_threshold_keeps_the_chosen_ratio_without_drifting() {
        assert_eq!(thresholds(&[(3, 4)], &[5, 6, 7, 8, 7, 6, 5, 4, 3]), [4, 5, 6, 6, 6, 5, 4, 3, 3]);
        assert_eq!(thresholds(&[(1, 1)], &[2, 3, 2]), [2, 3, 2]);
        assert_eq!(thresholds(&[(3, 4), (2, 4)], &[5, 6, 5, 4]), [3, 3, 3, 2]);
    }
}
