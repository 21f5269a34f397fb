//! Checks the history of a client's writes against the replies that it got.

/// Whether messages between services can be duplicated. They can always be lost or delayed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Transport {
    /// Each message arrives at most once, as the service requires.
    #[default]
    AtMostOnce,
    /// Messages may arrive twice. The error "not executed" may then be wrong, but everything else still
    /// holds.
    Doubling,
}

/// What a client knows about one of its writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    Acknowledged,
    NotExecuted,
    Unknown,
}

/// Checks the history of a client, which contains the numbers of its writes in the order of their execution.
pub fn check_history(name: &str, fates: &[Fate], history: &[usize]) {
    for (number, fate) in fates.iter().enumerate() {
        let times = history.iter().filter(|&&seen| seen == number).count();
        match fate {
            Fate::Acknowledged => assert_eq!(times, 1, "{name}: {number} was acknowledged"),
            Fate::NotExecuted => assert_eq!(times, 0, "{name}: {number} was refused"),
            Fate::Unknown => assert!(times <= 1, "{name}: {number} is there {times} times"),
        }
    }
    let certain = |number: &&usize| fates[**number] == Fate::Acknowledged;
    let order: Vec<&usize> = history.iter().filter(certain).collect();
    assert!(order.is_sorted(), "{name}: out of order: {order:?}");
}

/// The numbers of the writes that were acknowledged.
pub fn acknowledged(fates: &[Fate]) -> Vec<usize> {
    (0..fates.len()).filter(|&number| fates[number] == Fate::Acknowledged).collect()
}
