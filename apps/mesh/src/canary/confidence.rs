//! Likelihood-ratio tests (G-tests) in integers.
//!
//! Their results are in bits: chance alone gives `b` bits or more with a probability below about 2^-b. Unlike
//! a normal approximation, that also holds for a handful of bad requests.

/// Rates are in millionths.
pub(super) const MILLION: u64 = 1_000_000;

/// The binary places of logarithms. They are multiplied by counts of up to 2^41.
const PLACES: u32 = 52;

/// How many of some requests were bad.
#[derive(Clone, Copy, Debug)]
pub(super) struct Proportion {
    pub(super) bad: u64,
    pub(super) all: u64,
}

impl Proportion {
    /// The rate, rounded up.
    pub(super) fn millionths(self) -> u64 {
        (self.bad * MILLION).div_ceil(self.all.max(1))
    }

    /// The evidence that its true rate is above that of `other`.
    pub(super) fn bits_above(self, other: Proportion) -> u64 {
        if u128::from(self.bad) * u128::from(other.all)
            <= u128::from(other.bad) * u128::from(self.all)
        {
            return 0;
        }
        let pooled = Proportion { bad: self.bad + other.bad, all: self.all + other.all };
        whole_bits(self.best_fit() + other.best_fit() - pooled.best_fit())
    }

    /// The evidence that its true rate is above this one.
    pub(super) fn bits_above_rate(self, millionths: u64) -> u64 {
        if self.millionths() <= millionths {
            return 0;
        }
        whole_bits(self.best_fit() - self.fit(Proportion { bad: millionths, all: MILLION }))
    }

    fn best_fit(self) -> i128 {
        self.fit(self)
    }

    /// The logarithm of its likelihood if `rate` is the true one.
    fn fit(self, rate: Proportion) -> i128 {
        i128::from(self.bad) * log2(rate.bad)
            + i128::from(self.all - self.bad) * log2(rate.all - rate.bad)
            - i128::from(self.all) * log2(rate.all)
    }
}

fn whole_bits(fixed: i128) -> u64 {
    u64::try_from(fixed >> PLACES).unwrap_or(0)
}

/// The binary logarithm, digit by digit: squaring a number doubles its logarithm. 0 is taken for 1.
fn log2(number: u64) -> i128 {
    let number = number.max(1);
    let mut mantissa = u128::from(number << number.leading_zeros());
    let mut logarithm = i128::from(number.ilog2());
    for _ in 0..PLACES {
        mantissa = (mantissa * mantissa) >> 63;
        let digit = (mantissa >> 64) as u32;
        mantissa >>= digit;
        logarithm = 2 * logarithm + i128::from(digit);
    }
    logarithm
}
