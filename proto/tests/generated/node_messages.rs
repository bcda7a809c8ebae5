//! The messages between nodes are compatible with those of released programs.
//!
//! Only names that are on the wire are compared: those of services and methods. Messages and fields
//! may be renamed, which `buf breaking` does not permit, so it ignores this package.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::path::Path;

use protox::prost_reflect::{
    DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, ServiceDescriptor,
};

const PACKAGE: &str = "espalier.cluster.v1";

/// Collects the differences between the released descriptors and the current ones.
#[derive(Default)]
struct Comparison {
    compared: BTreeSet<(String, String)>,
    differences: Vec<String>,
}

impl Comparison {
    fn expect(&mut self, same: bool, what: impl FnOnce() -> String) {
        if !same {
            self.differences.push(what());
        }
    }

    fn services(&mut self, old: &ServiceDescriptor, new: &ServiceDescriptor) {
        for method in old.methods() {
            let name = method.full_name();
            let Some(now) = new.methods().find(|now| now.name() == method.name()) else {
                self.differences.push(format!("{name} is missing"));
                continue;
            };
            let streams = method.is_client_streaming() == now.is_client_streaming()
                && method.is_server_streaming() == now.is_server_streaming();
            self.expect(streams, || format!("{name} streams differently"));
            self.messages(&method.input(), &now.input());
            self.messages(&method.output(), &now.output());
        }
    }

    fn messages(&mut self, old: &MessageDescriptor, new: &MessageDescriptor) {
        let pair = (old.full_name().to_owned(), new.full_name().to_owned());
        if !self.compared.insert(pair) {
            return;
        }
        for field in old.fields() {
            match new.get_field(field.number()) {
                Some(now) => self.fields(&field, &now),
                None => self.differences.push(format!("{} is missing", field.full_name())),
            }
        }
    }

    fn fields(&mut self, old: &FieldDescriptor, new: &FieldDescriptor) {
        let same = old.cardinality() == new.cardinality()
            && old.is_packed() == new.is_packed()
            && old.containing_oneof().is_some() == new.containing_oneof().is_some();
        self.expect(same, || format!("{} has another form", old.full_name()));
        match (old.kind(), new.kind()) {
            (Kind::Message(old), Kind::Message(new)) => self.messages(&old, &new),
            (Kind::Enum(old), Kind::Enum(new)) => self.enums(&old, &new),
            (was, is) => self.expect(was == is, || format!("{} has another type", old.full_name())),
        }
    }

    fn enums(&mut self, old: &EnumDescriptor, new: &EnumDescriptor) {
        for value in old.values() {
            let kept = new.get_value(value.number()).is_some();
            self.expect(kept, || format!("{} is missing", value.full_name()));
        }
    }
}

fn current() -> Result<DescriptorPool, Box<dyn Error>> {
    Ok(DescriptorPool::from_file_descriptor_set(crate::compile()?)?)
}

#[test]
fn messages_between_nodes_are_compatible_with_released_ones() -> Result<(), Box<dyn Error>> {
    let new = current()?;
    for release in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("released"))? {
        let path = release?.path().join("descriptors.binpb");
        let old = DescriptorPool::decode(fs::read(&path)?.as_slice())?;
        let mut comparison = Comparison::default();
        for service in old.services().filter(|it| it.package_name() == PACKAGE) {
            let now = new.get_service_by_name(service.full_name());
            let now = now.ok_or_else(|| format!("{} is missing", service.full_name()))?;
            comparison.services(&service, &now);
        }
        assert!(comparison.compared.len() > 10, "{path:?} has too few messages");
        assert_eq!(comparison.differences, Vec::<String>::new(), "{path:?}");
    }
    Ok(())
}

#[test]
fn incompatible_messages_are_found() -> Result<(), Box<dyn Error>> {
    let pool = current()?;
    let message = |name| pool.get_message_by_name(&format!("{PACKAGE}.{name}"));
    for (old, new, difference) in [
        ("Destination", "RaftMessage", "Destination.cluster has another type"),
        ("Destination", "Acked", "Destination.node is missing"),
        ("PeerLocations", "Reports", "PeerLocation.gateway has another type"),
        ("PresenceReply", "Change", "PresenceReply.status has another type"),
        ("Assigned", "AdmissionResult", "Assigned.assignment has another type"),
        ("PeerLocations", "Assigned", "PeerLocations.locations has another form"),
    ] {
        let (Some(from), Some(to)) = (message(old), message(new)) else {
            return Err(format!("{old} or {new} does not exist").into());
        };
        let mut comparison = Comparison::default();
        comparison.messages(&from, &to);
        let expected = format!("{PACKAGE}.{difference}");
        assert!(comparison.differences.contains(&expected), "{:?}", comparison.differences);
    }
    Ok(())
}
