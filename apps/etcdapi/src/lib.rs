//! The API of etcd 3.5 as tables: a module for each message, and the methods that are served.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

mod messages;

pub use messages::*;

// Whether one side of a method sends one message or a stream.
const ONE: bool = false;
const STREAM: bool = true;

macro_rules! methods {
    ($($name:ident $path:literal $gateway_paths:tt
        $requests:ident $request:ident -> $responses:ident $response:ident;)*) => {
        /// A method. As a number, it is an index into [`METHODS`].
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Method {
            $(#[doc = concat!("The method `", $path, "`.")] $name,)*
        }

        impl Method {
            /// All methods, in the order of their numbers.
            pub const ALL: [Method; [$($path),*].len()] = [$(Method::$name),*];
        }

        /// The paths and messages of all methods.
        pub static METHODS: [grpc::Method; Method::ALL.len()] = [$(grpc::Method {
            path: concat!("/", $path),
            gateway_paths: &$gateway_paths,
            request: &$request::SCHEMA,
            response: &$response::SCHEMA,
            streams_requests: $requests,
            streams_responses: $responses,
        }),*];
    };
}

methods! {
    Range "etcdserverpb.KV/Range" ["kv/range"]
        ONE range_request -> ONE range_response;
    Put "etcdserverpb.KV/Put" ["kv/put"]
        ONE put_request -> ONE put_response;
    DeleteRange "etcdserverpb.KV/DeleteRange" ["kv/deleterange"]
        ONE delete_range_request -> ONE delete_range_response;
    Txn "etcdserverpb.KV/Txn" ["kv/txn"]
        ONE txn_request -> ONE txn_response;
    Compact "etcdserverpb.KV/Compact" ["kv/compaction"]
        ONE compaction_request -> ONE compaction_response;
    Watch "etcdserverpb.Watch/Watch" ["watch"]
        STREAM watch_request -> STREAM watch_response;
    LeaseGrant "etcdserverpb.Lease/LeaseGrant" ["lease/grant"]
        ONE lease_grant_request -> ONE lease_grant_response;
    LeaseRevoke "etcdserverpb.Lease/LeaseRevoke" ["lease/revoke", "kv/lease/revoke"]
        ONE lease_revoke_request -> ONE lease_revoke_response;
    LeaseKeepAlive "etcdserverpb.Lease/LeaseKeepAlive" ["lease/keepalive"]
        STREAM lease_keep_alive_request -> STREAM lease_keep_alive_response;
    LeaseTimeToLive "etcdserverpb.Lease/LeaseTimeToLive" ["lease/timetolive", "kv/lease/timetolive"]
        ONE lease_time_to_live_request -> ONE lease_time_to_live_response;
    LeaseLeases "etcdserverpb.Lease/LeaseLeases" ["lease/leases", "kv/lease/leases"]
        ONE lease_leases_request -> ONE lease_leases_response;
    MemberList "etcdserverpb.Cluster/MemberList" ["cluster/member/list"]
        ONE member_list_request -> ONE member_list_response;
    Status "etcdserverpb.Maintenance/Status" ["maintenance/status"]
        ONE status_request -> ONE status_response;
    Alarm "etcdserverpb.Maintenance/Alarm" ["maintenance/alarm"]
        ONE alarm_request -> ONE alarm_response;
    Defragment "etcdserverpb.Maintenance/Defragment" ["maintenance/defragment"]
        ONE defragment_request -> ONE defragment_response;
    Authenticate "etcdserverpb.Auth/Authenticate" ["auth/authenticate"]
        ONE authenticate_request -> ONE authenticate_response;
    AuthStatus "etcdserverpb.Auth/AuthStatus" ["auth/status"]
        ONE auth_status_request -> ONE auth_status_response;
    Lock "v3lockpb.Lock/Lock" ["lock/lock"]
        ONE lock_request -> ONE lock_response;
    Unlock "v3lockpb.Lock/Unlock" ["lock/unlock"]
        ONE unlock_request -> ONE unlock_response;
    Campaign "v3electionpb.Election/Campaign" ["election/campaign"]
        ONE campaign_request -> ONE campaign_response;
    Proclaim "v3electionpb.Election/Proclaim" ["election/proclaim"]
        ONE proclaim_request -> ONE proclaim_response;
    Leader "v3electionpb.Election/Leader" ["election/leader"]
        ONE leader_request -> ONE leader_response;
    Observe "v3electionpb.Election/Observe" ["election/observe"]
        ONE leader_request -> STREAM leader_response;
    Resign "v3electionpb.Election/Resign" ["election/resign"]
        ONE resign_request -> ONE resign_response;
    HashKv "etcdserverpb.Maintenance/HashKV" ["maintenance/hashkv"]
        ONE hash_kv_request -> ONE hash_kv_response;
    MoveLeader "etcdserverpb.Maintenance/MoveLeader" ["maintenance/transfer-leadership"]
        ONE move_leader_request -> ONE move_leader_response;
    Snapshot "etcdserverpb.Maintenance/Snapshot" ["maintenance/snapshot"]
        ONE snapshot_request -> STREAM snapshot_response;
    HealthCheck "grpc.health.v1.Health/Check" []
        ONE health_check_request -> ONE health_check_response;
    HealthWatch "grpc.health.v1.Health/Watch" []
        ONE health_check_request -> STREAM health_check_response;
}
