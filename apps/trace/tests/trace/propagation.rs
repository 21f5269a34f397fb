//! The rules of W3C Trace Context and Baggage, from incoming to outgoing headers.

use base::limits::{BAGGAGE_MAX_BYTES, BAGGAGE_MEMBERS_MAX, TRACESTATE_MEMBERS_MAX};
use trace::propagation::{Incoming, extract, inject, traceparent};
use trace::{SamplingDecision, SpanContext, Threshold};

/// The random value of this trace is `c0000000000000`.
const IDS: &str = "0123456789abcdef00c0000000000000-00000000000000ab";

fn receive(headers: &[(&str, &str)]) -> Incoming {
    extract(headers.iter().map(|(name, value)| (*name, value.as_bytes())))
}

fn with_state(state: &str) -> Incoming {
    receive(&[("traceparent", &format!("00-{IDS}-01")), ("tracestate", state)])
}

/// The outgoing `tracestate` after a change to the context.
fn forward(state: &str, change: impl Fn(&mut SpanContext)) -> String {
    let incoming = with_state(state);
    let mut context = incoming.parent.unwrap();
    change(&mut context);
    let mut headers = inject(&context, &incoming.state, &incoming.baggage);
    headers.find(|(name, _)| *name == "tracestate").unwrap_or_default().1
}

fn list(members: usize) -> String {
    (0..members).map(|number| format!("k{number}=v")).collect::<Vec<_>>().join(",")
}

fn member(key: &str, bytes: usize) -> String {
    format!("{key}={}", "v".repeat(bytes - key.len() - 1))
}

#[test]
fn a_valid_traceparent_is_passed_on_as_version_0_with_known_flags() {
    for (version, rest, flags) in [
        ("00", "00", "00"),
        ("00", "02", "02"),
        ("00", "ff", "03"),
        (" \t00", "01\t ", "01"),
        ("01", "01", "01"),
        ("fe", "01-more-Fields", "01"),
    ] {
        let incoming = receive(&[("TraceParent", &format!("{version}-{IDS}-{rest}"))]);
        let headers = inject(&incoming.parent.unwrap(), &incoming.state, &incoming.baggage);
        assert_eq!(Vec::from_iter(headers), [("traceparent", format!("00-{IDS}-{flags}"))]);
    }
}

#[test]
fn an_invalid_traceparent_discards_the_state_but_not_the_baggage() {
    let versions = ["ff", "0", "000", "0A", "+0", ""].map(|version| format!("{version}-{IDS}-01"));
    let flags = ["", "1", "001", "0A", "01-", "01-x", "01\n"].map(|it| format!("00-{IDS}-{it}"));
    let ids = [
        IDS.to_uppercase(),
        IDS[1..].into(),
        format!("0{IDS}"),
        format!("{IDS}0"),
        format!("{:032}-{:016}", 0, 1),
        format!("{:032}-{:016}", 1, 0),
    ];
    let ids = ids.map(|ids| format!("00-{ids}-01"));
    let others = [String::new(), format!("01-{IDS}-01.x"), "é".repeat(10_000)];
    for value in [&versions[..], &flags, &ids, &others].concat() {
        let found = receive(&[("traceparent", &value), ("tracestate", "a=1"), ("baggage", "b=2")]);
        assert!(found.parent.is_none() && found.rejected.traceparent, "{value}");
        assert_eq!((found.state.as_str(), found.baggage.as_str()), ("", "b=2"));
    }
    assert!(receive(&[("traceparent", &*format!("00-{IDS}-01")); 2]).rejected.traceparent);
    assert_eq!(receive(&[("tracestate", "a=1")]), Incoming::default());
}

#[test]
fn tracestate_headers_are_combined_in_order() {
    let incoming = receive(&[
        ("tracestate", "ab=1 ,\t, a= 2"),
        ("traceparent", &format!("00-{IDS}-01")),
        ("tracestate", ""),
        ("TRACESTATE", "0@x_-*/=~,a=3"),
    ]);
    assert_eq!(incoming.state.as_str(), "ab=1,a= 2,0@x_-*/=~");
}

#[test]
fn an_invalid_tracestate_is_discarded_but_the_trace_continues() {
    let key = |bytes| format!("{}=1", "k".repeat(bytes));
    for valid in [list(TRACESTATE_MEMBERS_MAX), key(256), member("k", 258)] {
        assert_eq!(forward(&valid, |_| ()), valid);
    }
    let large = [list(TRACESTATE_MEMBERS_MAX + 1), list(10_000), key(257), member("k", 259)];
    let malformed = ["a=1,b", "a=", "=1", "A=1", "@a=1", "a =1", "a=1=2", "a=é", "a=1\r\nb: 2"];
    for invalid in large.iter().map(String::as_str).chain(malformed) {
        let incoming = with_state(invalid);
        assert!(incoming.parent.is_some() && incoming.rejected.tracestate, "{invalid}");
        assert_eq!(incoming.state.as_str(), "");
    }
}

#[test]
fn a_long_tracestate_loses_long_members_first_and_then_the_last_ones() {
    let remaining = |sizes: &[usize]| -> String {
        let members = sizes.iter().zip('a'..).map(|(size, key)| member(&key.to_string(), *size));
        let state = forward(&format!("{},ot=th:8", Vec::from_iter(members).join(",")), |_| ());
        state.split(',').map(|member| &member[..1]).collect()
    };
    assert_eq!(remaining(&[129, 128, 128, 116]), "abcdo");
    assert_eq!(remaining(&[129, 128, 128, 117]), "bcdo");
    assert_eq!(remaining(&[128; 26]), "abco");
}

#[test]
fn a_threshold_is_erased_if_it_is_invalid_or_contradicts_the_decision() {
    for (incoming, outgoing) in [
        ("a=1,ot=th:c", "a=1,ot=th:c"),
        ("a=1,ot=th:d", "a=1"),
        ("a=1,ot=x:1;th:C", "ot=x:1,a=1"),
        ("a=1,ot=rv:f0000000000000;th:d", "a=1,ot=rv:f0000000000000;th:d"),
        ("ot=th:8;rv:00000000000001", "ot=rv:00000000000001"),
        ("ot=th:8;rv:f", ""),
    ] {
        assert_eq!(forward(incoming, |_| ()), outgoing);
    }
    assert_eq!(forward("ot=th:8", |it| it.decision = SamplingDecision::NotSampled), "");
}

#[test]
fn a_new_threshold_moves_to_the_front_and_the_list_stays_valid() {
    let raised = |state: &str| forward(state, |it| it.threshold = Threshold::parse("b"));
    assert_eq!(raised("a=1,ot=x:1;th:8,b=2"), "ot=th:b;x:1,a=1,b=2");
    assert_eq!(raised(&list(32)), format!("ot=th:b,{}", list(31)));
    assert_eq!(raised(&member("ot", 259)), "ot=th:b");
}

#[test]
fn other_systems_see_a_deferred_trace_as_not_sampled() {
    let decision = SamplingDecision::DeferredToServer;
    let context = SpanContext { decision, ..with_state("").parent.unwrap() };
    assert_eq!(traceparent::format(&context), format!("00-{IDS}-00"));
}

#[test]
fn baggage_keeps_its_valid_members() {
    let valid = receive(&[("baggage", "A.b = x%20y= ; p ;q=\t1, e="), ("Baggage", "e=2")]);
    assert_eq!(
        (valid.baggage.as_str(), valid.rejected.baggage),
        ("A.b=x%20y=;p;q=1,e=,e=2", false)
    );
    for invalid in ["k", "=v", "k k=v", "k=v v", "k=\"v\"", "k=é", "k=v;", "k;p=v", "k=v\r\n"] {
        let found = receive(&[("baggage", &format!("a=1,{invalid},b=2"))]);
        assert_eq!(
            (found.baggage.as_str(), found.rejected.baggage),
            ("a=1,b=2", true),
            "{invalid}"
        );
    }
}

#[test]
fn baggage_is_limited_by_dropping_whole_members() {
    for excess in [0, 1, 100_000] {
        let many = receive(&[("baggage", &list(BAGGAGE_MEMBERS_MAX + excess))]);
        assert_eq!(many.baggage.as_str(), list(BAGGAGE_MEMBERS_MAX));
        let header = format!("a=1,{}", member("b", BAGGAGE_MAX_BYTES - 4 + excess));
        let long = receive(&[("baggage", &header)]);
        assert_eq!(long.baggage.as_str(), if excess == 0 { &header } else { "a=1" });
        assert_eq!([many.rejected.baggage, long.rejected.baggage], [excess > 0; 2]);
    }
}
