//! The times at which a job runs, in the notation of cron.
//!
//! The replicated state evaluates schedules. So the meaning of a text must never change, and the search for
//! the next time is bounded.

use alloc::vec::Vec;
use core::str::FromStr;

const DAY: u64 = 86_400;
/// The longest wait is for a 29 February that must also be a certain day of the week.
const SEARCH_DAYS: u64 = 41 * 366;
const TEXT_MAX_BYTES: usize = 256;
const SYNTAX: &str =
    "expected MINUTE HOUR DAY MONTH WEEKDAY as for cron, such as '*/5 * * * *', or @daily";

const NICKNAMES: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// A set of times in UTC. Each field has a bit for each of its values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Schedule {
    seconds: u64,
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    /// Sunday is 0.
    weekdays: u64,
    /// If neither the day nor the weekday begins with `*`, it is enough that one of them matches.
    is_either_day: bool,
}

/// The values that a field may have.
struct Field {
    min: u32,
    max: u32,
    /// Three letters for each value from `min` on.
    names: &'static str,
    /// The error for any other value.
    problem: &'static str,
}

const SECONDS: Field = Field { min: 0, max: 59, names: "", problem: "seconds go from 0 to 59" };
const MINUTES: Field = Field { problem: "minutes go from 0 to 59", ..SECONDS };
const HOURS: Field = Field { max: 23, problem: "hours go from 0 to 23", ..SECONDS };
const DAYS: Field = Field { min: 1, max: 31, names: "", problem: "days go from 1 to 31" };
const MONTHS: Field = Field {
    min: 1,
    max: 12,
    names: "janfebmaraprmayjunjulaugsepoctnovdec",
    problem: "months go from 1 to 12, or from jan to dec",
};
const WEEKDAYS: Field = Field {
    min: 0,
    max: 7,
    names: "sunmontuewedthufrisat",
    problem: "weekdays go from 0 to 7, or from sun to sat",
};

impl Field {
    /// Parses a list such as `1,10-20,30-50/5`.
    fn parse(&self, list: &str) -> Result<u64, &'static str> {
        let mut bits = 0;
        for item in list.split(',') {
            let (range, step) = item.split_once('/').map_or((item, None), |it| (it.0, Some(it.1)));
            let (first, last) = match range.split_once('-') {
                _ if range == "*" => (self.min, self.max),
                Some((first, last)) => (self.value(first)?, self.value(last)?),
                None if step.is_some() => (self.value(range)?, self.max),
                None => (self.value(range)?, self.value(range)?),
            };
            if first > last {
                return Err("a range goes from the lower value to the higher one");
            }
            let step = step.map_or(Some(1), number).filter(|it| (1..=self.max).contains(it));
            let step = step.ok_or("a step is at least 1, and fits into the range of its field")?;
            (first..=last).step_by(step as usize).for_each(|value| bits |= 1 << value);
        }
        Ok(bits)
    }

    fn value(&self, word: &str) -> Result<u32, &'static str> {
        let mut names = self.names.as_bytes().chunks(3);
        let index = names.position(|name| name.eq_ignore_ascii_case(word.as_bytes()));
        let value = index.map(|index| self.min + index as u32).or(number(word));
        value.filter(|it| (self.min..=self.max).contains(it)).ok_or(self.problem)
    }
}

fn number(word: &str) -> Option<u32> {
    word.parse().ok().filter(|_| !word.starts_with('+'))
}

fn has(bits: u64, value: u64) -> bool {
    bits >> value & 1 == 1
}

impl FromStr for Schedule {
    type Err = &'static str;

    /// Parses five fields, or six of which the first has the seconds.
    fn from_str(text: &str) -> Result<Schedule, &'static str> {
        if text.len() > TEXT_MAX_BYTES {
            return Err("must have at most 256 characters");
        }
        if text.contains("TZ=") {
            return Err("all times are in UTC, so leave out the time zone");
        }
        let text = NICKNAMES.iter().find(|it| it.0 == text).map_or(text, |it| it.1);
        let mut words: Vec<&str> = text.split(' ').filter(|word| !word.is_empty()).collect();
        if words.len() == 5 {
            words.insert(0, "0");
        }
        let [seconds, minutes, hours, days, months, weekdays] = words[..] else {
            return Err(SYNTAX);
        };
        let with_both_sundays = WEEKDAYS.parse(weekdays)?;
        let schedule = Schedule {
            seconds: SECONDS.parse(seconds)?,
            minutes: MINUTES.parse(minutes)?,
            hours: HOURS.parse(hours)?,
            days: DAYS.parse(days)?,
            months: MONTHS.parse(months)?,
            weekdays: with_both_sundays | with_both_sundays >> 7,
            is_either_day: !days.starts_with('*') && !weekdays.starts_with('*'),
        };
        schedule.next_after(0).map(|_| schedule).ok_or("none of these months has such a day")
    }
}

impl Schedule {
    /// The first of its times after this one, both in seconds since 1970. A schedule that was parsed has one.
    pub fn next_after(&self, unix_seconds: u64) -> Option<u64> {
        let earliest = unix_seconds + 1;
        let mut days =
            (earliest / DAY..earliest / DAY + SEARCH_DAYS).filter(|day| self.has_day(*day));
        days.find_map(|day| Some(day * DAY + self.first_time(earliest.saturating_sub(day * DAY))?))
    }

    fn has_day(&self, days_since_1970: u64) -> bool {
        const THURSDAY: u64 = 4;
        let (_, month, day) = base::civil_date(days_since_1970);
        let matches = [has(self.days, day), has(self.weekdays, (days_since_1970 + THURSDAY) % 7)];
        has(self.months, month)
            && if self.is_either_day { matches.contains(&true) } else { matches == [true; 2] }
    }

    /// The first of its seconds of a day, from this one on.
    fn first_time(&self, earliest: u64) -> Option<u64> {
        let has_minute = |it: &u64| has(self.hours, it / 60) && has(self.minutes, it % 60);
        let minutes = (earliest / 60..DAY / 60).filter(has_minute);
        let mut times = minutes.flat_map(|minute| minute * 60..(minute + 1) * 60);
        times.find(|time| *time >= earliest && has(self.seconds, time % 60))
    }
}

#[cfg(test)]
mod tests {
    use base::Prng;

    use super::*;

    /// Tuesday, 2027-01-05 10:47:34 UTC.
    const NOW: u64 = 1_799_146_054;

    fn next(text: &str) -> String {
        let time = text.parse::<Schedule>().unwrap().next_after(NOW).unwrap();
        base::Timestamp::from_seconds(time).to_string()
    }

    #[test]
    fn the_next_time_is_that_of_cron() {
        for (text, expected) in [
            ("* * * * *", "2027-01-05T10:48:00Z"),
            ("* * * * * *", "2027-01-05T10:47:35Z"),
            ("34 47 10 * * *", "2027-01-06T10:47:34Z"),
            ("*/15  9-17 * * MON-fri", "2027-01-05T11:00:00Z"),
            ("5/20 * * * *", "2027-01-05T11:05:00Z"),
            ("0 0 * * 7", "2027-01-10T00:00:00Z"),
            ("@weekly", "2027-01-10T00:00:00Z"),
            ("@yearly", "2028-01-01T00:00:00Z"),
            ("30 4 1,15 * 5", "2027-01-08T04:30:00Z"),
            ("0 0 */2 * 5", "2027-01-15T00:00:00Z"),
            ("0 0 31 feb-apr *", "2027-03-31T00:00:00Z"),
            ("0 0 29 2 *", "2028-02-29T00:00:00Z"),
            ("0 0 29 2 */7", "2032-02-29T00:00:00Z"),
        ] {
            assert_eq!(next(text), expected, "{text}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (text, expected) in [
            ("", "expected MINUTE"),
            ("@reboot", "expected MINUTE"),
            ("* * * * * * *", "expected MINUTE"),
            ("CRON_TZ=Europe/Berlin 0 0 * * *", "in UTC"),
            ("60 * * * *", "minutes go"),
            ("+1 * * * *", "minutes go"),
            ("1,,2 * * * *", "minutes go"),
            ("* 24 * * *", "hours go"),
            ("* * 0 * *", "days go"),
            ("* * * 99999999999 *", "months go"),
            ("* * * * mo", "weekdays go"),
            ("* * * * fri-mon", "a range"),
            ("*/0 * * * *", "a step"),
            ("*/90 * * * *", "a step"),
            ("0 0 30 2 *", "none of these months"),
            (&format!("{}1 * * * *", "1,".repeat(124)), "at most 256"),
        ] {
            assert!(text.parse::<Schedule>().unwrap_err().contains(expected), "{text}");
        }
    }

    #[test]
    fn any_text_is_refused_or_has_no_time_before_its_next_one() {
        let words =
            ["*", "*", "*", "*/7", "1", "2-5", "3,12", "0", "29", "1-6/2", "sat", "-", "/", "é"];
        let mut prng = Prng::new(1);
        let mut accepted = 0;
        for _ in 0..3_000 {
            let count = 5 + prng.below(2);
            let text = Vec::from_iter((0..count).map(|_| words[prng.below(14) as usize])).join(" ");
            let Ok(it) = text.parse::<Schedule>() else { continue };
            let is_in = |time: u64| {
                has(it.seconds, time % 60)
                    && has(it.minutes, time / 60 % 60)
                    && has(it.hours, time / 3_600 % 24)
                    && it.has_day(time / DAY)
            };
            let now = prng.below(u32::MAX.into());
            let next = it.next_after(now).unwrap();
            assert!(next > now && is_in(next), "{text}");
            assert!(!(now + 1..next.min(now + DAY / 4)).any(is_in), "{text}");
            accepted += 1;
        }
        assert!(accepted > 200, "{accepted}");
    }
}
