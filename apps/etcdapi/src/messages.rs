//! The numbers, names and types of the fields of etcd's messages.

protobuf::messages! {
    response_header {
        CLUSTER_ID = 1 "cluster_id" ONE Uint64,
        MEMBER_ID = 2 "member_id" ONE Uint64,
        REVISION = 3 "revision" ONE Int64,
        RAFT_TERM = 4 "raft_term" ONE Uint64,
    }
    key_value {
        KEY = 1 "key" ONE Bytes,
        CREATE_REVISION = 2 "create_revision" ONE Int64,
        MOD_REVISION = 3 "mod_revision" ONE Int64,
        VERSION = 4 "version" ONE Int64,
        VALUE = 5 "value" ONE Bytes,
        LEASE = 6 "lease" ONE Int64,
    }
    event {
        TYPE = 1 "type" ONE Enum{"PUT" "DELETE"},
        KV = 2 "kv" ONE Nested[key_value],
        PREV_KV = 3 "prev_kv" ONE Nested[key_value],
    }
    range_request {
        KEY = 1 "key" ONE Bytes,
        RANGE_END = 2 "range_end" ONE Bytes,
        LIMIT = 3 "limit" ONE Int64,
        REVISION = 4 "revision" ONE Int64,
        SORT_ORDER = 5 "sort_order" ONE Enum{"NONE" "ASCEND" "DESCEND"},
        SORT_TARGET = 6 "sort_target" ONE Enum{"KEY" "VERSION" "CREATE" "MOD" "VALUE"},
        SERIALIZABLE = 7 "serializable" ONE Bool,
        KEYS_ONLY = 8 "keys_only" ONE Bool,
        COUNT_ONLY = 9 "count_only" ONE Bool,
        MIN_MOD_REVISION = 10 "min_mod_revision" ONE Int64,
        MAX_MOD_REVISION = 11 "max_mod_revision" ONE Int64,
        MIN_CREATE_REVISION = 12 "min_create_revision" ONE Int64,
        MAX_CREATE_REVISION = 13 "max_create_revision" ONE Int64,
    }
    range_response {
        HEADER = 1 "header" ONE Nested[response_header],
        KVS = 2 "kvs" MANY Nested[key_value],
        MORE = 3 "more" ONE Bool,
        COUNT = 4 "count" ONE Int64,
    }
    put_request {
        KEY = 1 "key" ONE Bytes,
        VALUE = 2 "value" ONE Bytes,
        LEASE = 3 "lease" ONE Int64,
        PREV_KV = 4 "prev_kv" ONE Bool,
        IGNORE_VALUE = 5 "ignore_value" ONE Bool,
        IGNORE_LEASE = 6 "ignore_lease" ONE Bool,
    }
    put_response {
        HEADER = 1 "header" ONE Nested[response_header],
        PREV_KV = 2 "prev_kv" ONE Nested[key_value],
    }
    delete_range_request {
        KEY = 1 "key" ONE Bytes,
        RANGE_END = 2 "range_end" ONE Bytes,
        PREV_KV = 3 "prev_kv" ONE Bool,
    }
    delete_range_response {
        HEADER = 1 "header" ONE Nested[response_header],
        DELETED = 2 "deleted" ONE Int64,
        PREV_KVS = 3 "prev_kvs" MANY Nested[key_value],
    }
    request_op {
        REQUEST_RANGE = 1 "request_range" ONE Nested[range_request],
        REQUEST_PUT = 2 "request_put" ONE Nested[put_request],
        REQUEST_DELETE_RANGE = 3 "request_delete_range" ONE Nested[delete_range_request],
        REQUEST_TXN = 4 "request_txn" ONE Nested[txn_request],
    }
    response_op {
        RESPONSE_RANGE = 1 "response_range" ONE Nested[range_response],
        RESPONSE_PUT = 2 "response_put" ONE Nested[put_response],
        RESPONSE_DELETE_RANGE = 3 "response_delete_range" ONE Nested[delete_range_response],
        RESPONSE_TXN = 4 "response_txn" ONE Nested[txn_response],
    }
    compare {
        RESULT = 1 "result" ONE Enum{"EQUAL" "GREATER" "LESS" "NOT_EQUAL"},
        TARGET = 2 "target" ONE Enum{"VERSION" "CREATE" "MOD" "VALUE" "LEASE"},
        KEY = 3 "key" ONE Bytes,
        VERSION = 4 "version" ONE Int64,
        CREATE_REVISION = 5 "create_revision" ONE Int64,
        MOD_REVISION = 6 "mod_revision" ONE Int64,
        VALUE = 7 "value" ONE Bytes,
        LEASE = 8 "lease" ONE Int64,
        RANGE_END = 64 "range_end" ONE Bytes,
    }
    txn_request {
        COMPARE = 1 "compare" MANY Nested[compare],
        SUCCESS = 2 "success" MANY Nested[request_op],
        FAILURE = 3 "failure" MANY Nested[request_op],
    }
    txn_response {
        HEADER = 1 "header" ONE Nested[response_header],
        SUCCEEDED = 2 "succeeded" ONE Bool,
        RESPONSES = 3 "responses" MANY Nested[response_op],
    }
    compaction_request {
        REVISION = 1 "revision" ONE Int64,
        PHYSICAL = 2 "physical" ONE Bool,
        // Not in etcd: the revision may be in the future.
        SKIP = 13 "coterie_skip" ONE Bool,
    }
    compaction_response {
        HEADER = 1 "header" ONE Nested[response_header],
    }
    watch_request {
        CREATE_REQUEST = 1 "create_request" ONE Nested[watch_create_request],
        CANCEL_REQUEST = 2 "cancel_request" ONE Nested[watch_cancel_request],
        PROGRESS_REQUEST = 3 "progress_request" ONE Nested[watch_progress_request],
    }
    watch_create_request {
        KEY = 1 "key" ONE Bytes,
        RANGE_END = 2 "range_end" ONE Bytes,
        START_REVISION = 3 "start_revision" ONE Int64,
        PROGRESS_NOTIFY = 4 "progress_notify" ONE Bool,
        FILTERS = 5 "filters" MANY Enum{"NOPUT" "NODELETE"},
        PREV_KV = 6 "prev_kv" ONE Bool,
        WATCH_ID = 7 "watch_id" ONE Int64,
        FRAGMENT = 8 "fragment" ONE Bool,
    }
    watch_cancel_request {
        WATCH_ID = 1 "watch_id" ONE Int64,
    }
    watch_progress_request {}
    watch_response {
        HEADER = 1 "header" ONE Nested[response_header],
        WATCH_ID = 2 "watch_id" ONE Int64,
        CREATED = 3 "created" ONE Bool,
        CANCELED = 4 "canceled" ONE Bool,
        COMPACT_REVISION = 5 "compact_revision" ONE Int64,
        CANCEL_REASON = 6 "cancel_reason" ONE Text,
        FRAGMENT = 7 "fragment" ONE Bool,
        EVENTS = 11 "events" MANY Nested[event],
    }
    lease_grant_request {
        TTL = 1 "TTL" ONE Int64,
        ID = 2 "ID" ONE Int64,
    }
    lease_grant_response {
        HEADER = 1 "header" ONE Nested[response_header],
        ID = 2 "ID" ONE Int64,
        TTL = 3 "TTL" ONE Int64,
        ERROR = 4 "error" ONE Text,
    }
    lease_revoke_request {
        ID = 1 "ID" ONE Int64,
    }
    lease_revoke_response {
        HEADER = 1 "header" ONE Nested[response_header],
    }
    lease_keep_alive_request {
        ID = 1 "ID" ONE Int64,
    }
    lease_keep_alive_response {
        HEADER = 1 "header" ONE Nested[response_header],
        ID = 2 "ID" ONE Int64,
        TTL = 3 "TTL" ONE Int64,
    }
    lease_time_to_live_request {
        ID = 1 "ID" ONE Int64,
        KEYS = 2 "keys" ONE Bool,
    }
    lease_time_to_live_response {
        HEADER = 1 "header" ONE Nested[response_header],
        ID = 2 "ID" ONE Int64,
        TTL = 3 "TTL" ONE Int64,
        GRANTED_TTL = 4 "grantedTTL" ONE Int64,
        KEYS = 5 "keys" MANY Bytes,
    }
    lease_leases_request {}
    lease_status {
        ID = 1 "ID" ONE Int64,
    }
    lease_leases_response {
        HEADER = 1 "header" ONE Nested[response_header],
        LEASES = 2 "leases" MANY Nested[lease_status],
    }
    member {
        ID = 1 "ID" ONE Uint64,
        NAME = 2 "name" ONE Text,
        PEER_URLS = 3 "peerURLs" MANY Text,
        CLIENT_URLS = 4 "clientURLs" MANY Text,
        IS_LEARNER = 5 "isLearner" ONE Bool,
    }
    member_list_request {
        LINEARIZABLE = 1 "linearizable" ONE Bool,
    }
    member_list_response {
        HEADER = 1 "header" ONE Nested[response_header],
        MEMBERS = 2 "members" MANY Nested[member],
    }
    status_request {}
    status_response {
        HEADER = 1 "header" ONE Nested[response_header],
        VERSION = 2 "version" ONE Text,
        DB_SIZE = 3 "dbSize" ONE Int64,
        LEADER = 4 "leader" ONE Uint64,
        RAFT_INDEX = 5 "raftIndex" ONE Uint64,
        RAFT_TERM = 6 "raftTerm" ONE Uint64,
        RAFT_APPLIED_INDEX = 7 "raftAppliedIndex" ONE Uint64,
        ERRORS = 8 "errors" MANY Text,
        DB_SIZE_IN_USE = 9 "dbSizeInUse" ONE Int64,
        IS_LEARNER = 10 "isLearner" ONE Bool,
    }
    alarm_request {
        ACTION = 1 "action" ONE Enum{"GET" "ACTIVATE" "DEACTIVATE"},
        MEMBER_ID = 2 "memberID" ONE Uint64,
        ALARM = 3 "alarm" ONE Enum{"NONE" "NOSPACE" "CORRUPT"},
    }
    alarm_member {
        MEMBER_ID = 1 "memberID" ONE Uint64,
        ALARM = 2 "alarm" ONE Enum{"NONE" "NOSPACE" "CORRUPT"},
    }
    alarm_response {
        HEADER = 1 "header" ONE Nested[response_header],
        ALARMS = 2 "alarms" MANY Nested[alarm_member],
    }
    defragment_request {}
    defragment_response {
        HEADER = 1 "header" ONE Nested[response_header],
    }
    hash_kv_request {
        REVISION = 1 "revision" ONE Int64,
    }
    hash_kv_response {
        HEADER = 1 "header" ONE Nested[response_header],
        HASH = 2 "hash" ONE Uint32,
        COMPACT_REVISION = 3 "compact_revision" ONE Int64,
        HASH_REVISION = 4 "hash_revision" ONE Int64,
    }
    move_leader_request {
        TARGET_ID = 1 "targetID" ONE Uint64,
    }
    move_leader_response {
        HEADER = 1 "header" ONE Nested[response_header],
    }
    snapshot_request {}
    snapshot_response {}
    health_check_request {
        SERVICE = 1 "service" ONE Text,
    }
    health_check_response {
        STATUS = 1 "status" ONE Enum{"UNKNOWN" "SERVING" "NOT_SERVING" "SERVICE_UNKNOWN"},
    }
    authenticate_request {
        NAME = 1 "name" ONE Text,
        PASSWORD = 2 "password" ONE Text,
    }
    authenticate_response {
        HEADER = 1 "header" ONE Nested[response_header],
        TOKEN = 2 "token" ONE Text,
    }
    auth_status_request {}
    auth_status_response {
        HEADER = 1 "header" ONE Nested[response_header],
        ENABLED = 2 "enabled" ONE Bool,
        AUTH_REVISION = 3 "authRevision" ONE Uint64,
    }
    lock_request {
        NAME = 1 "name" ONE Bytes,
        LEASE = 2 "lease" ONE Int64,
    }
    lock_response {
        HEADER = 1 "header" ONE Nested[response_header],
        KEY = 2 "key" ONE Bytes,
    }
    unlock_request {
        KEY = 1 "key" ONE Bytes,
    }
    unlock_response {
        HEADER = 1 "header" ONE Nested[response_header],
    }
    leader_key {
        NAME = 1 "name" ONE Bytes,
        KEY = 2 "key" ONE Bytes,
        REV = 3 "rev" ONE Int64,
        LEASE = 4 "lease" ONE Int64,
    }
    campaign_request {
        NAME = 1 "name" ONE Bytes,
        LEASE = 2 "lease" ONE Int64,
        VALUE = 3 "value" ONE Bytes,
    }
    campaign_response {
        HEADER = 1 "header" ONE Nested[response_header],
        LEADER = 2 "leader" ONE Nested[leader_key],
    }
    proclaim_request {
        LEADER = 1 "leader" ONE Nested[leader_key],
        VALUE = 2 "value" ONE Bytes,
    }
    proclaim_response {
        HEADER = 1 "header" ONE Nested[response_header],
    }
    leader_request {
        NAME = 1 "name" ONE Bytes,
    }
    leader_response {
        HEADER = 1 "header" ONE Nested[response_header],
        KV = 2 "kv" ONE Nested[key_value],
    }
    resign_request {
        LEADER = 1 "leader" ONE Nested[leader_key],
    }
    resign_response {
        HEADER = 1 "header" ONE Nested[response_header],
    }
}
