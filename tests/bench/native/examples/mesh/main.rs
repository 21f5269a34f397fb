//! The decisions of the service mesh on the host: how fast they are, and how good in simulated time. Prints a
//! flat JSON object. With `--quick` it repeats less.
#![forbid(unsafe_code)]

mod detector;
mod lookup;
mod slow_instance;

use base::NodeId;
use mesh::ServiceInstance;
use mesh::balancer::Locality;

type Figures = serde_json::Map<String, serde_json::Value>;

fn locality() -> Locality {
    Locality { node: NodeId::new(1).expect("it is not 0"), region: None, zone: None }
}

fn instance(number: u32) -> ServiceInstance {
    ServiceInstance::at(format!("host:{}", 3_000 + number).parse().expect("it is an address"))
}

fn main() {
    let is_quick = std::env::args().any(|word| word == "--quick");
    let (rounds, seeds) = if is_quick { (1, 1) } else { (9, 5) };
    let mut figures = Figures::new();
    lookup::measure(&mut figures, rounds);
    detector::measure(&mut figures, seeds);
    slow_instance::measure(&mut figures, seeds);
    figures.insert("rounds".into(), rounds.into());
    figures.insert("seeds".into(), seeds.into());
    println!("{}", serde_json::Value::Object(figures));
}
