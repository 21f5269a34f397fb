//! Requests of the service KV, decoded in place, with the checks that need no data.

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use base::limits;
use etcdapi::{
    Method, compare, delete_range_request, put_request, range_request, request_op, txn_request,
};
use keyspace::Keys;
use protobuf::{Field, Message};

use crate::error::Error;

/// etcd's limit for the lists of a transaction. A nested one gets what its parent leaves.
const OPERATIONS_MAX: usize = 128;
/// Ours for all lists together.
const PARTS_MAX: usize = 512;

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

pub(crate) struct Range<'a> {
    pub(crate) keys: Keys<'a>,
    pub(crate) limit: usize,
    /// `None` for the present.
    pub(crate) revision: Option<u64>,
    pub(crate) order: Target,
    pub(crate) is_descending: bool,
    pub(crate) is_serializable: bool,
    pub(crate) is_keys_only: bool,
    pub(crate) is_count_only: bool,
    pub(crate) modified: RangeInclusive<i64>,
    pub(crate) created: RangeInclusive<i64>,
}

pub(crate) struct Put<'a> {
    pub(crate) key: &'a [u8],
    /// `None` keeps the value.
    pub(crate) value: Option<&'a [u8]>,
    /// `None` keeps the lease.
    pub(crate) lease: Option<u64>,
    pub(crate) wants_previous: bool,
}

pub(crate) struct Compare<'a> {
    pub(crate) keys: Keys<'a>,
    pub(crate) target: Target,
    /// Whether it holds if the key's side is less, equal, or greater.
    pub(crate) holds_if: [bool; 3],
    pub(crate) operand: Field<'a>,
}

/// The fields of a message that have numbers below 14, read in one pass.
pub(crate) struct Fields<'a>([(u64, &'a [u8]); 14]);

impl<'a> Fields<'a> {
    #[inline(never)]
    pub(crate) fn of(message: &'a [u8]) -> Fields<'a> {
        let mut fields = Fields([(0, &[]); _]);
        for field in Message(message) {
            if let Some(slot) = fields.0.get_mut(field.number as usize) {
                *slot = (field.bits, field.bytes);
            }
        }
        fields
    }

    pub(crate) fn bits(&self, number: u8) -> u64 {
        self.0[usize::from(number)].0
    }

    pub(crate) fn flag(&self, number: u8) -> bool {
        self.bits(number) != 0
    }

    pub(crate) fn positive(&self, number: u8) -> Option<u64> {
        Some(self.bits(number)).filter(|it| it.cast_signed() > 0)
    }

    pub(crate) fn bytes(&self, number: u8) -> &'a [u8] {
        self.0[usize::from(number)].1
    }
}

/// The keys that etcd means by `key` and `range_end`.
pub(crate) fn keys_of<'a>(key: &'a [u8], end: &'a [u8]) -> Keys<'a> {
    // Further bytes make no difference to any key that can exist.
    let [key, end] = [key, end].map(|it| &it[..it.len().min(limits::KEY_MAX_BYTES + 1)]);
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
        use Target::{Created, Key, Modified, Value, Version};
        use range_request as it;
        let fields = Fields::of(message);
        let keys = given_keys(fields.bytes(it::KEY), fields.bytes(it::RANGE_END))?;
        let order =
            [Key, Version, Created, Modified, Value].get(fields.bits(it::SORT_TARGET) as usize);
        let is_descending = [false, false, true].get(fields.bits(it::SORT_ORDER) as usize);
        let (&order, &is_descending) = order.zip(is_descending).ok_or(Error::InvalidSort)?;
        let between = |min, max| match [min, max].map(|it| fields.bits(it).cast_signed()) {
            [min, 0] => min..=i64::MAX,
            [min, max] => min..=max,
        };
        Ok(Range {
            keys,
            limit: fields.positive(it::LIMIT).map_or(usize::MAX / 2, |limit| limit as usize),
            revision: fields.positive(it::REVISION),
            order,
            is_descending,
            is_serializable: fields.flag(it::SERIALIZABLE),
            is_keys_only: fields.flag(it::KEYS_ONLY),
            is_count_only: fields.flag(it::COUNT_ONLY),
            modified: between(it::MIN_MOD_REVISION, it::MAX_MOD_REVISION),
            created: between(it::MIN_CREATE_REVISION, it::MAX_CREATE_REVISION),
        })
    }
}

impl<'a> Put<'a> {
    pub(crate) fn new(key: &'a [u8], value: &'a [u8], lease: u64) -> Result<Put<'a>, Error> {
        Error::EmptyKey.unless(!key.is_empty())?;
        Error::KeyTooLong.unless(key.len() <= limits::KEY_MAX_BYTES)?;
        Error::TooLarge.unless(value.len() <= limits::VALUE_MAX_BYTES)?;
        Ok(Put { key, value: Some(value), lease: Some(lease), wants_previous: false })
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
            0 => (Target::Version, compare::VERSION),
            1 => (Target::Created, compare::CREATE_REVISION),
            2 => (Target::Modified, compare::MOD_REVISION),
            3 => (Target::Value, compare::VALUE),
            4 => (Target::Lease, compare::LEASE),
            5.. => return Err(Error::Unsupported),
        };
        let holds_if = match message.get(compare::RESULT).bits {
            0 => [false, true, false],
            1 => [false, false, true],
            2 => [true, false, false],
            3 => [true, false, true],
            4.. => return Err(Error::Unsupported),
        };
        Ok(Compare { keys, target, holds_if, operand: message.get(operand) })
    }
}

/// What a transaction may still contain.
struct Room {
    operations: usize,
    parts: usize,
    depth: usize,
}

impl<'a> Operation<'a> {
    pub(crate) fn decode(method: Method, message: &'a [u8]) -> Result<Operation<'a>, Error> {
        let room = &mut Room {
            operations: OPERATIONS_MAX,
            parts: PARTS_MAX,
            depth: protobuf::DEPTH_MAX / 2,
        };
        Operation::decode_within(method, message, room)
    }

    fn decode_within(method: Method, message: &'a [u8], room: &mut Room) -> Result<Self, Error> {
        use delete_range_request::{KEY, PREV_KV, RANGE_END};
        match method {
            Method::Range => Range::decode(message).map(Operation::Range),
            Method::Put => Put::decode(message).map(Operation::Put),
            Method::Txn => Operation::decode_txn(Message(message), room),
            _ => {
                let fields = Fields::of(message);
                let keys = given_keys(fields.bytes(KEY), fields.bytes(RANGE_END))?;
                Ok(Operation::Delete { keys, wants_previous: fields.flag(PREV_KV) })
            }
        }
    }

    fn decode_txn(message: Message<'a>, room: &mut Room) -> Result<Self, Error> {
        use txn_request::{COMPARE, FAILURE, SUCCESS};
        let counts =
            [COMPARE, SUCCESS, FAILURE].map(|list| message.all(list).take(PARTS_MAX).count());
        let (longest, all) = (counts.into_iter().fold(0, usize::max), counts.iter().sum::<usize>());
        let Room { operations, parts, depth } = *room;
        Error::TooManyOperations.unless(longest <= operations && all <= parts && depth > 0)?;
        *room = Room { operations: operations - longest, parts: parts - all, depth: depth - 1 };
        let (mut compares, mut success, mut failure) = (Vec::new(), Vec::new(), Vec::new());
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
                branch.push(Operation::decode_within(method, request.bytes, room)?);
            }
        }
        (room.operations, room.depth) = (operations, depth);
        Ok(Operation::Txn { compares, success, failure })
    }

    /// Whether a test holds for the operation, or for one in any of its branches.
    pub(crate) fn any(&self, test: &mut dyn FnMut(&Operation<'a>) -> bool) -> bool {
        test(self)
            || matches!(self, Operation::Txn { success, failure, .. }
                if success.iter().chain(failure).any(|it| it.any(test)))
    }

    pub(crate) fn may_write(&self) -> bool {
        self.any(&mut |it| matches!(it, Operation::Put(_) | Operation::Delete { .. }))
    }

    /// Whether the client accepts old data.
    pub(crate) fn is_serializable(&self) -> bool {
        let mut has_range = false;
        !self.any(&mut |it| {
            has_range |= matches!(it, Operation::Range(_));
            matches!(it, Operation::Range(range) if !range.is_serializable)
        }) && has_range
    }

    /// Whether one of its branches could put a key and also write it in another way.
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
