//! The services that server reflection describes: the public ones, but not those between nodes.

use prost::Message as _;
use prost_types::FileDescriptorSet;
use tonic_reflection::server::Builder;

/// The packages with public services.
const PUBLIC: [&str; 2] = ["espalier.v1", "espalier.wire.v1"];

/// Returns a builder with the descriptions of the public services. Each version of the reflection
/// service needs its own.
pub fn public() -> Builder<'static> {
    let mut described =
        FileDescriptorSet::decode(espalier_proto::FILE_DESCRIPTOR_SET).unwrap_or_default();
    let public = |package: &str| PUBLIC.contains(&package) || package.starts_with("google.");
    described.file.retain(|file| public(file.package()));
    Builder::configure()
        .register_file_descriptor_set(described)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}
