//! Requests of the service KV, decoded in place, with the checks that need no data.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::RangeInclusive;

use base::limits;
use etcdapi::{
    Method, compare, delete_range_request, put_request, range_request, request_op, txn_request,
};
use keyspace::Keys;
use protobuf::{Field, Message};

use crate::error::Error;

/// etcd's limit for the lists of a transaction. A nested transaction gets what its parent leaves.
const OPERATIONS_MAX: usize = 128;
/// Coterie's limit for all lists of a request together.
const PARTS_MAX: usize = 512;
/// Stands for the limit of a range that has none. It leaves room for additions.
const NO_LIMIT: usize = usize::MAX / 2;
/// [`Fields`] keeps the fields whose numbers are below this.
const FIELD_NUMBERS: usize = 14;

/// The values of `Compare.result`.
mod compare_result {
    pub(super) const EQUAL: u64 = 0;
    pub(super) const GREATER: u64 = 1;
    pub(super) const LESS: u64 = 2;
    pub(super) const NOT_EQUAL: u64 = 3;
}

/// The values of `Compare.target`.
mod compare_target {
    pub(super) const VERSION: u64 = 0;
    pub(super) const CREATE: u64 = 1;
    pub(super) const MOD: u64 = 2;
    pub(super) const VALUE: u64 = 3;
    pub(super) const LEASE: u64 = 4;
}

/// The values of `RangeRequest.sort_order`.
mod sort_order {
    pub(super) const NONE: u64 = 0;
    pub(super) const ASCEND: u64 = 1;
    pub(super) const DESCEND: u64 = 2;
}

/// The targets in the order of the values of `RangeRequest.sort_target`.
const SORT_TARGETS: [Target; 5] =
    [Target::Key, Target::Version, Target::Created, Target::Modified, Target::Value];

/// A request, or an operation within a transaction.
pub(crate) enum Operation<'a> {
    Range(Range<'a>),
    Put(Put<'a>),
    Delete { keys: Keys<'a>, wants_previous: bool },
    Txn { compares: Vec<Compare<'a>>, success: Vec<Operation<'a>>, failure: Vec<Operation<'a>> },
}

/// What keys are compared or sorted by.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Key,
    Version,
    Created,
    Modified,
    Value,
    Lease,
}

/// A `RangeRequest`.
pub(crate) struct Range<'a> {
    pub(crate) keys: Keys<'a>,
    pub(crate) limit: usize,
    /// `None` reads the current revision.
    pub(crate) revision: Option<u64>,
    pub(crate) order: Target,
    pub(crate) is_descending: bool,
    pub(crate) is_serializable: bool,
    pub(crate) is_keys_only: bool,
    pub(crate) is_count_only: bool,
    pub(crate) modified: RangeInclusive<i64>,
    pub(crate) created: RangeInclusive<i64>,
}

/// A `PutRequest`.
pub(crate) struct Put<'a> {
    pub(crate) key: &'a [u8],
    /// `None` keeps the value.
    pub(crate) value: Option<&'a [u8]>,
    /// `None` keeps the lease.
    pub(crate) lease: Option<u64>,
    pub(crate) wants_previous: bool,
}

/// A condition of a transaction. It holds if it holds for all of its keys.
pub(crate) struct Compare<'a> {
    pub(crate) keys: Keys<'a>,
    pub(crate) target: Target,
    pub(crate) relation: Relation,
    pub(crate) operand: Field<'a>,
}

/// How the target of a key must compare to the operand.
#[derive(Clone, Copy)]
pub(crate) enum Relation {
    Equal,
    Greater,
    Less,
    NotEqual,
}

impl Relation {
    /// Whether the relation holds, given how the key's side compares to the operand.
    pub(crate) fn holds(self, ordering: Ordering) -> bool {
        match self {
            Relation::Equal => ordering.is_eq(),
            Relation::Greater => ordering.is_gt(),
            Relation::Less => ordering.is_lt(),
            Relation::NotEqual => ordering.is_ne(),
        }
    }
}

/// The value of a field. An absent field is 0 and empty.
#[derive(Clone, Copy)]
struct Value<'a> {
    bits: u64,
    bytes: &'a [u8],
}

/// The fields of a message, read in one pass. The accessors panic for a number from [`FIELD_NUMBERS`] on.
pub(crate) struct Fields<'a>([Value<'a>; FIELD_NUMBERS]);

impl<'a> Fields<'a> {
    #[inline(never)]
    pub(crate) fn of(message: &'a [u8]) -> Fields<'a> {
        let mut fields = Fields([Value { bits: 0, bytes: &[] }; _]);
        for field in Message(message) {
            if let Some(slot) = fields.0.get_mut(field.number as usize) {
                *slot = Value { bits: field.bits, bytes: field.bytes };
            }
        }
        fields
    }

    pub(crate) fn bits(&self, number: u8) -> u64 {
        self.0[usize::from(number)].bits
    }

    pub(crate) fn flag(&self, number: u8) -> bool {
        self.bits(number) != 0
    }

    /// The value of a signed field, if it is above 0.
    pub(crate) fn positive(&self, number: u8) -> Option<u64> {
        Some(self.bits(number)).filter(|it| it.cast_signed() > 0)
    }

    pub(crate) fn bytes(&self, number: u8) -> &'a [u8] {
        self.0[usize::from(number)].bytes
    }
}

/// The keys that etcd means by `key` and `range_end`.
pub(crate) fn keys_of<'a>(key: &'a [u8], end: &'a [u8]) -> Keys<'a> {
    // Further bytes make no difference to any key that can exist.
    let [key, end] = [key, end].map(|it| &it[..it.len().min(limits::STORED_KEY_MAX_BYTES + 1)]);
    match end {
        [] => Keys::One(key),
        [0] => Keys::Range(key, None),
        end => Keys::Range(key, Some(end)),
    }
}

fn given_keys<'a>(key: &'a [u8], end: &'a [u8]) -> Result<Keys<'a>, Error> {
    Error::EmptyKey.unless(!key.is_empty()).map(|()| keys_of(key, end))
}

impl<'a> Range<'a> {
    pub(crate) fn decode(message: &'a [u8]) -> Result<Range<'a>, Error> {
        use range_request as field;
        let fields = Fields::of(message);
        let keys = given_keys(fields.bytes(field::KEY), fields.bytes(field::RANGE_END))?;
        let order = *SORT_TARGETS
            .get(fields.bits(field::SORT_TARGET) as usize)
            .ok_or(Error::InvalidSort)?;
        let is_descending = match fields.bits(field::SORT_ORDER) {
            sort_order::NONE | sort_order::ASCEND => false,
            sort_order::DESCEND => true,
            _ => return Err(Error::InvalidSort),
        };
        let between = |min, max| match [min, max].map(|it| fields.bits(it).cast_signed()) {
            [min, 0] => min..=i64::MAX,
            [min, max] => min..=max,
        };
        Ok(Range {
            keys,
            limit: fields.positive(field::LIMIT).map_or(NO_LIMIT, |limit| limit as usize),
            revision: fields.positive(field::REVISION),
            order,
            is_descending,
            is_serializable: fields.flag(field::SERIALIZABLE),
            is_keys_only: fields.flag(field::KEYS_ONLY),
            is_count_only: fields.flag(field::COUNT_ONLY),
            modified: between(field::MIN_MOD_REVISION, field::MAX_MOD_REVISION),
            created: between(field::MIN_CREATE_REVISION, field::MAX_CREATE_REVISION),
        })
    }
}

impl<'a> Put<'a> {
    pub(crate) fn new(key: &'a [u8], value: &'a [u8], lease: u64) -> Result<Put<'a>, Error> {
        Error::EmptyKey.unless(!key.is_empty())?;
        let put = Put { key, value: Some(value), lease: Some(lease), wants_previous: false };
        put.check_sizes(limits::STORED_KEY_MAX_BYTES, limits::STORED_VALUE_MAX_BYTES).map(|()| put)
    }

    /// Checks the limits of Redis commands. Before version 12, they are those of every put.
    pub(crate) fn check_short(&self) -> Result<(), Error> {
        self.check_sizes(limits::KEY_MAX_BYTES, limits::VALUE_MAX_BYTES)
    }

    fn check_sizes(&self, key_bytes_max: usize, value_bytes_max: usize) -> Result<(), Error> {
        Error::KeyTooLong.unless(self.key.len() <= key_bytes_max)?;
        Error::TooLarge.unless(self.value.is_none_or(|it| it.len() <= value_bytes_max))
    }

    fn decode(message: &'a [u8]) -> Result<Put<'a>, Error> {
        use put_request::{IGNORE_LEASE, IGNORE_VALUE, KEY, LEASE, PREV_KV, VALUE};
        let fields = Fields::of(message);
        let mut put = Put::new(fields.bytes(KEY), fields.bytes(VALUE), fields.bits(LEASE))?;
        let value = put.value.take_if(|_| fields.flag(IGNORE_VALUE));
        let lease = put.lease.take_if(|_| fields.flag(IGNORE_LEASE));
        Error::ValueProvided.unless(value.is_none_or(<[u8]>::is_empty))?;
        Error::LeaseProvided.unless(lease.unwrap_or(0) == 0)?;
        Ok(Put { wants_previous: fields.flag(PREV_KV), ..put })
    }
}

impl<'a> Compare<'a> {
    fn decode(message: Message<'a>) -> Result<Compare<'a>, Error> {
        let keys =
            given_keys(message.get(compare::KEY).bytes, message.get(compare::RANGE_END).bytes)?;
        let (target, operand) = match message.get(compare::TARGET).bits {
            compare_target::VERSION => (Target::Version, compare::VERSION),
            compare_target::CREATE => (Target::Created, compare::CREATE_REVISION),
            compare_target::MOD => (Target::Modified, compare::MOD_REVISION),
            compare_target::VALUE => (Target::Value, compare::VALUE),
            compare_target::LEASE => (Target::Lease, compare::LEASE),
            _ => return Err(Error::Unsupported),
        };
        let relation = match message.get(compare::RESULT).bits {
            compare_result::EQUAL => Relation::Equal,
            compare_result::GREATER => Relation::Greater,
            compare_result::LESS => Relation::Less,
            compare_result::NOT_EQUAL => Relation::NotEqual,
            _ => return Err(Error::Unsupported),
        };
        Ok(Compare { keys, target, relation, operand: message.get(operand) })
    }
}

/// What a transaction may still contain.
struct Budget {
    operations: usize,
    parts: usize,
    depth: usize,
}

impl<'a> Operation<'a> {
    pub(crate) fn decode(method: Method, message: &'a [u8]) -> Result<Operation<'a>, Error> {
        let budget = &mut Budget {
            operations: OPERATIONS_MAX,
            parts: PARTS_MAX,
            depth: protobuf::DEPTH_MAX / 2,
        };
        Operation::decode_within(method, message, budget)
    }

    fn decode_within(
        method: Method,
        message: &'a [u8],
        budget: &mut Budget,
    ) -> Result<Self, Error> {
        use delete_range_request::{KEY, PREV_KV, RANGE_END};
        match method {
            Method::Range => Range::decode(message).map(Operation::Range),
            Method::Put => Put::decode(message).map(Operation::Put),
            Method::Txn => Operation::decode_txn(Message(message), budget),
            _ => {
                let fields = Fields::of(message);
                let keys = given_keys(fields.bytes(KEY), fields.bytes(RANGE_END))?;
                Ok(Operation::Delete { keys, wants_previous: fields.flag(PREV_KV) })
            }
        }
    }

    fn decode_txn(message: Message<'a>, budget: &mut Budget) -> Result<Self, Error> {
        use txn_request::{COMPARE, FAILURE, SUCCESS};
        let counts =
            [COMPARE, SUCCESS, FAILURE].map(|list| message.all(list).take(PARTS_MAX).count());
        let longest = counts.into_iter().fold(0, usize::max);
        let all: usize = counts.iter().sum();
        let Budget { operations, parts, depth } = *budget;
        Error::TooManyOperations.unless(longest <= operations && all <= parts && depth > 0)?;
        *budget = Budget { operations: operations - longest, parts: parts - all, depth: depth - 1 };
        let mut compares = Vec::new();
        let mut success = Vec::new();
        let mut failure = Vec::new();
        for compare in message.all(COMPARE) {
            compares.push(Compare::decode(compare.message())?);
        }
        for (list, branch) in [(SUCCESS, &mut success), (FAILURE, &mut failure)] {
            for operation in message.all(list) {
                let request = operation.message().last().unwrap_or_default();
                let method = match u8::try_from(request.number) {
                    Ok(request_op::REQUEST_RANGE) => Method::Range,
                    Ok(request_op::REQUEST_PUT) => Method::Put,
                    Ok(request_op::REQUEST_DELETE_RANGE) => Method::DeleteRange,
                    Ok(request_op::REQUEST_TXN) => Method::Txn,
                    _ => return Err(Error::KeyNotFound),
                };
                branch.push(Operation::decode_within(method, request.bytes, budget)?);
            }
        }
        // Only the parts are used up for the siblings of this transaction.
        budget.operations = operations;
        budget.depth = depth;
        Ok(Operation::Txn { compares, success, failure })
    }

    /// Whether a test holds for the operation, or for one in any of its branches.
    pub(crate) fn any(&self, test: &mut dyn FnMut(&Operation<'a>) -> bool) -> bool {
        test(self)
            || matches!(self, Operation::Txn { success, failure, .. }
                if success.iter().chain(failure).any(|it| it.any(test)))
    }

    /// Applies [`Put::check_short`] to the puts of all branches.
    pub(crate) fn check_short(&self) -> Result<(), Error> {
        match self {
            Operation::Put(put) => put.check_short(),
            Operation::Txn { success, failure, .. } => {
                success.iter().chain(failure).try_for_each(Operation::check_short)
            }
            Operation::Range(_) | Operation::Delete { .. } => Ok(()),
        }
    }

    pub(crate) fn may_write(&self) -> bool {
        self.any(&mut |it| matches!(it, Operation::Put(_) | Operation::Delete { .. }))
    }

    /// Whether the client accepts old data.
    pub(crate) fn is_serializable(&self) -> bool {
        let mut has_range = false;
        let needs_confirmation = self.any(&mut |it| {
            has_range |= matches!(it, Operation::Range(_));
            matches!(it, Operation::Range(range) if !range.is_serializable)
        });
        has_range && !needs_confirmation
    }

    /// Whether a branch of the operation could put a key and also write it in another way.
    pub(crate) fn has_duplicate(&self) -> bool {
        let within = |branch: &[Operation<'a>]| {
            branch
                .iter()
                .enumerate()
                .any(|(at, one)| branch[..at].iter().any(|it| one.collides(it)))
        };
        self.any(&mut |it| {
            matches!(it, Operation::Txn { success, failure, .. } if within(success) || within(failure))
        })
    }

    fn collides(&self, other: &Operation<'a>) -> bool {
        use Operation::{Delete, Put};
        self.any(&mut |one| {
            other.any(&mut |other| match (one, other) {
                (Put(one), Put(other)) => one.key == other.key,
                (Put(put), Delete { keys, .. }) | (Delete { keys, .. }, Put(put)) => {
                    keys.include(&|bound| put.key.cmp(bound))
                }
                _ => false,
            })
        })
    }
}
