//! Requests that many tests send.

use espalier_proto::v1;

/// Creates a channel with the default policy.
pub fn create_request(id: &str, origin_uri: &str) -> v1::CreateChannelRequest {
    v1::CreateChannelRequest {
        channel_id: id.to_owned(),
        channel: Some(v1::Channel { origin_uri: origin_uri.to_owned(), ..v1::Channel::default() }),
    }
}

/// Makes a channel public or private.
pub fn set_public(id: &str, public: bool) -> v1::UpdateChannelRequest {
    let policy = Some(v1::Policy { public: Some(public), ..Default::default() });
    v1::UpdateChannelRequest {
        channel: Some(v1::Channel { name: format!("channels/{id}"), policy, ..Default::default() }),
        update_mask: Some(prost_types::FieldMask { paths: vec!["policy.public".to_owned()] }),
    }
}

/// Creates an API token with one scope.
pub fn token_request(name: &str, can: &str, customer: &str) -> v1::CreateApiTokenRequest {
    v1::CreateApiTokenRequest {
        name: name.to_owned(),
        can: vec![can.to_owned()],
        customer: customer.to_owned(),
        ..Default::default()
    }
}
