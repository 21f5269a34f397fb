//! Rules, logins and their revocation.

use base::codec::Codec;
use crypto::Digest;
use proptest::prelude::*;

use super::*;

const GET: Permission =
    Permission { name: "get", categories: Categories::of(&["read", "fast"]), is_change: false };
const KILL: Permission =
    Permission { name: "client|kill", categories: Categories::of(&["admin"]), is_change: false };

fn parse(word: &str) -> Result<Rule, RuleError> {
    Rule::parse(word.as_bytes(), &|name| ["get", "getdel", "client"].contains(&name))
}

fn set(policy: &mut Policy, name: &str, rules: &str) -> Result<bool, PolicyError> {
    policy.set_user(name, &Vec::from_iter(rules.split_whitespace().map(|it| parse(it).unwrap())))
}

fn rights(rules: &str) -> Rights {
    let mut policy = Policy::default();
    set(&mut policy, "a", rules).unwrap();
    policy.named("a").unwrap().rights.clone()
}

#[test]
fn a_denial_counts_also_as_the_first_rule() {
    let open = Permission { name: "client", ..Permission::ANY };
    let allowed = ["", "-client", "+get -client -get"].map(|rules| rights(rules).allow(&open));
    assert_eq!(allowed, [true, false, false]);
}

#[test]
fn a_user_can_be_confined_to_a_database() {
    let flush = |name| Permission { name, ..GET };
    let confined = rights("~* +@all db=3");
    assert_eq!([0, 3, 15].map(|it| confined.may_use_database(it)), [false, true, false]);
    assert_eq!(["flushdb", "flushall"].map(|it| confined.allow(&flush(it))), [true, false]);
    assert_eq!(Rights::from_bytes(&confined.to_bytes()).as_ref(), Ok(&confined));
    assert_eq!(rights("~* +@all db=3 alldbs"), rights("~* +@all"));
    assert_eq!(rights("db=3 resetkeys -@all").database(), Some(3));
    assert!(!confined.cover_keys(&rights("~a")) && rights("").cover_keys(&confined));
    for word in ["db=", "db=16", "db=256", "db=-1", "db=1,2"] {
        assert_eq!(parse(word), Err(RuleError::Database), "{word}");
    }
}

#[test]
fn a_confinement_revokes_the_requests_in_progress() {
    let mut policy = Policy::default();
    set(&mut policy, "a", "on ~* +@all").unwrap();
    for (rule, is_honoured, may_read) in
        [("db=0", false, true), ("db=1", false, false), ("alldbs", true, true)]
    {
        let login = policy.named("a").unwrap().login;
        let grant = policy.caller(login).unwrap().grant;
        set(&mut policy, "a", rule).unwrap();
        assert_eq!(policy.honours(grant), is_honoured, "{rule}");
        assert_eq!(policy.caller(login).unwrap().may_read(b"key"), may_read, "{rule}");
    }
}

#[test]
fn the_last_rule_that_matches_decides() {
    for (rules, allowed) in [
        ("", [false; 4]),
        ("+@all", [true; 4]),
        ("+@all -@dangerous", [true, true, false, false]),
        ("+@read +@write", [true, false, false, false]),
        ("+@read -get +getdel", [false; 4]),
        ("-get +@READ +client", [true, true, false, false]),
        ("+client -client|kill +@mesh-read", [false, false, true, false]),
        ("+@mesh -@mesh-read", [false, false, false, true]),
        ("+get +@mesh nocommands", [false; 4]),
    ] {
        let all = [GET, KILL, Area::Mesh.read(), Area::Mesh.change()];
        assert_eq!(all.map(|it| rights(rules).allow(&it)), allowed, "{rules}");
        assert!(rights(rules).allow(&Permission::ANY));
    }
}

#[test]
fn keys_are_read_and_written_by_prefix() {
    let own = rights("~shop:* %R~price:* %W~log:* %W~price:own ~one");
    let uses = |key: &str| {
        [Access::Read, Access::Write, Access::Both].map(|it| own.allow_key(key.as_bytes(), it))
    };
    assert_eq!(["shop:", "shop:a", "price:own", "one"].map(uses), [[true; 3]; 4]);
    assert_eq!(["shop", "", "one2", "Shop:a"].map(uses), [[false; 3]; 4]);
    assert_eq!([uses("price:a"), uses("log:a")], [[true, false, false], [false, true, false]]);
    for (other, is_covered) in
        [("~shop:a* %R~price:b", true), ("~price:*", false), ("~one*", false), ("~*", false)]
    {
        assert_eq!(own.cover_keys(&rights(other)), is_covered, "{other}");
    }
}

#[test]
fn wrong_rules_are_explained() {
    for (words, error) in [
        ("  x %X~a %R é secret", RuleError::Syntax),
        ("+@nothing +nothing -get|é +", RuleError::Unknown),
        ("#ab !zz cert=", RuleError::Hash),
        ("~ ~a*b ~a? &[a] ~a\\* secret=** ~a\n", RuleError::Pattern),
        ("(+get", RuleError::Selector),
    ] {
        words.split(' ').for_each(|word| assert_eq!(parse(word), Err(error), "{word}"));
    }
}

#[test]
fn a_grant_outlasts_only_changes_that_take_nothing_from_it() {
    for (change, is_honoured) in [
        (">new ~b* +client &c", true),
        ("<second", true),
        ("reset on >first ~* +get", true),
        ("<first", false),
        ("<first >first", true),
        ("off", false),
        ("resetkeys", false),
        ("-get", false),
    ] {
        let mut policy = Policy::default();
        set(&mut policy, "a", "on >first >second ~a* +get").unwrap();
        let grant =
            policy.caller(policy.authenticate(b"a", b"first", None).unwrap()).unwrap().grant;
        set(&mut policy, "a", change).unwrap();
        assert_eq!(policy.honours(grant), is_honoured, "{change}");
        assert!(policy.honours(Grant::default()));
        policy.delete_user("a").unwrap();
        set(&mut policy, "a", "on >first ~* +@all").unwrap();
        assert!(!policy.honours(grant), "a user of the same name is another one");
    }
}

#[test]
fn a_lock_keeps_out_all_who_show_nothing() {
    let mut policy = Policy::default();
    let token = Some(Digest::of(b"token"));
    assert_eq!(policy.authenticate(b"default", b"any", token), Some(Login::ANONYMOUS));
    let anybody = policy.caller(Login::ANONYMOUS).unwrap();
    assert!(
        anybody.check(&Area::Security.read()).and(anybody.check(&Permission::MACHINE)).is_err()
    );
    assert!(policy.set_lock(true) && !policy.set_lock(true) && !policy.honours(anybody.grant));
    set(&mut policy, DEFAULT, "on").unwrap();
    assert_eq!(policy.authenticate(b"default", b"any", token), None);
    assert_eq!(policy.authenticate(b"admin", b"token", token), Some(Login::OWNER));
    assert_eq!(policy.authenticate_bearer(b"token", None), None);
    assert!(policy.set_lock(false) && policy.user(Login::ANONYMOUS).is_some());
    assert_eq!(policy.delete_user(DEFAULT), Err(PolicyError::Default));
}

#[test]
fn a_credential_without_a_name_belongs_to_one_user() {
    let mut policy = Policy::default();
    let long = "p".repeat(16);
    let print = Digest::of(b"certificate");
    set(&mut policy, "a", &format!("on >{long} >{} cert={print}", &long[1..])).unwrap();
    assert!(policy.authenticate_bearer(long.as_bytes(), None).is_some());
    assert_eq!(policy.authenticate_bearer(&long.as_bytes()[1..], None), None);
    assert!(policy.authenticate_certificate(print).is_some());
    assert_eq!(set(&mut policy, "b", &format!("cert={print}")), Err(PolicyError::Shared));
    set(&mut policy, "b", &format!("on >{long}")).unwrap();
    assert_eq!(policy.authenticate_bearer(long.as_bytes(), None), None);
}

#[test]
fn limits_refuse_a_change_as_a_whole() {
    let mut policy = Policy::default();
    let named = [0, 64, 65, 9_999].map(|length| set(&mut policy, &"n".repeat(length), "").is_ok());
    assert_eq!(named, [false, true, false, false]);
    let keys = |length| format!("on ~{}", "k".repeat(length));
    assert_eq!(set(&mut policy, "a", &keys(4_096)), Err(PolicyError::TooLong));
    let mut large = policy.clone();
    let fit = (0..100).filter(|it| set(&mut large, &format!("u{it}"), &keys(4_000)).is_ok());
    assert_eq!(fit.count(), 24);
    (0..1_000).for_each(|it| _ = set(&mut policy, &format!("u{it}"), "on"));
    let before = policy.clone();
    assert_eq!(set(&mut policy, "more", ""), Err(PolicyError::Full));
    assert_eq!(set(&mut policy, "u1", "off <unknown"), Err(PolicyError::NoCredential));
    assert_eq!((policy.users().len(), &policy), (USERS_MAX, &before));
}

proptest! {
    #[test]
    fn users_are_listed_and_saved_as_they_are(
        words in prop::collection::vec(
            "on|off|nopass|reset|reset(keys|pass)|>[ab]|(~|%R~|%W~|&|secret=)a?b?\\*|\
             [+-](@all|@read|get|client)",
            0..12,
        )
    ) {
        let (mut policy, mut copy) = (Policy::default(), Policy::default());
        set(&mut policy, "a", &words.join(" ")).unwrap();
        let rules = policy.named("a").unwrap().rules();
        set(&mut copy, "a", &Vec::from_iter(rules.iter().map(Rule::to_string)).join(" ")).unwrap();
        prop_assert_eq!(copy.named("a").unwrap().rules(), rules);
        prop_assert_eq!(Policy::from_bytes(&policy.to_bytes()), Ok(policy));
    }
}
