//! The crate `etcd-client`, with a client for each of the three endpoints in the arguments. Unlike other
//! libraries, it leaves locks and elections to the server.
#![forbid(unsafe_code)]

use std::pin::pin;
use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, Error, EventType, LeaderResponse, LockOptions, ProclaimOptions,
    PutOptions, ResignOptions, Txn, TxnOp, WatchOptions,
};
use tokio::time::timeout;

/// A call that has not returned after this time counts as waiting.
const WAITING: Duration = Duration::from_secs(1);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let connect = |at| Client::connect([std::env::args().nth(at).expect("three endpoints")], None);
    let clients = [connect(1).await?, connect(2).await?, connect(3).await?];
    keys(clients.clone()).await?;
    locks(clients.clone()).await?;
    elections(clients).await
}

async fn grant(client: &mut Client) -> Result<i64, Error> {
    Ok(client.lease_grant(600, None).await?.id())
}

async fn keys([mut one, mut two, mut three]: [Client; 3]) -> Result<(), Error> {
    let mut watch = three.watch("r/", Some(WatchOptions::new().with_prefix())).await?;
    assert!(watch.message().await?.expect("a response").created());
    let lease = grant(&mut one).await?;
    let put = TxnOp::put("r/a", "apple", Some(PutOptions::new().with_lease(lease)));
    let create = Txn::new().when([Compare::version("r/a", CompareOp::Equal, 0)]).and_then([put]);
    assert!(one.txn(create.clone()).await?.succeeded() && !two.txn(create).await?.succeeded());
    assert_eq!(two.get("r/a", None).await?.kvs()[0].value(), b"apple");
    assert_eq!(watch.message().await?.expect("an event").events()[0].event_type(), EventType::Put);
    let (mut keeper, mut renewals) = two.lease_keep_alive(lease).await?;
    keeper.keep_alive().await?;
    assert_eq!(renewals.message().await?.expect("a renewal").ttl(), 600);
    two.lease_revoke(lease).await?;
    assert_eq!(
        watch.message().await?.expect("an event").events()[0].event_type(),
        EventType::Delete
    );
    Ok(())
}

async fn locks([mut one, mut two, mut three]: [Client; 3]) -> Result<(), Error> {
    let with = |lease| Some(LockOptions::new().with_lease(lease));
    let leases = [grant(&mut one).await?, grant(&mut one).await?];
    let held = one.lock("lock", with(leases[0])).await?;
    assert_eq!(held.key(), format!("lock/{:x}", leases[0]).as_bytes());
    // A caller that gives up must leave the queue, or those after it would wait for its lease.
    let impatient = with(grant(&mut one).await?);
    assert!(timeout(WAITING, three.lock("lock", impatient)).await.is_err());

    let mut second = pin!(two.lock("lock", with(leases[1])));
    assert!(timeout(WAITING, &mut second).await.is_err());
    let mut third = pin!(three.lock("lock", None));
    assert!(timeout(WAITING, &mut third).await.is_err());
    one.unlock(held.key()).await?;
    second.await?;
    assert!(timeout(WAITING, &mut third).await.is_err());
    one.lease_revoke(leases[1]).await?;
    one.unlock(third.await?.key()).await.map(drop)
}

fn value(response: Option<LeaderResponse>) -> Vec<u8> {
    response.expect("a response").kv().expect("a leader").value().into()
}

async fn elections([mut one, mut two, mut three]: [Client; 3]) -> Result<(), Error> {
    let error = three.leader("chair").await.expect_err("nobody has campaigned");
    assert!(error.to_string().contains("election: no leader"), "{error}");
    let leases = [grant(&mut one).await?, grant(&mut one).await?];
    let first = one.campaign("chair", "ann", leases[0]).await?.take_leader().expect("a key");
    let mut observer = three.observe("chair").await?;
    assert_eq!(value(observer.message().await?), b"ann");
    let mut second = pin!(two.campaign("chair", "bob", leases[1]));
    assert!(timeout(WAITING, &mut second).await.is_err());

    let as_first = || Some(ProclaimOptions::new().with_leader(first.clone()));
    one.proclaim("anne", as_first()).await?;
    assert_eq!(value(observer.message().await?), b"anne");
    one.resign(Some(ResignOptions::new().with_leader(first.clone()))).await?;
    assert_eq!(second.await?.leader().expect("a key").lease(), leases[1]);
    assert_eq!(value(observer.message().await?), b"bob");
    let error = one.proclaim("again", as_first()).await.expect_err("it has resigned");
    assert!(error.to_string().contains("election: not leader"), "{error}");
    assert_eq!(value(Some(three.leader("chair").await?)), b"bob");
    Ok(())
}
