//! What a request passes before it reaches its service: limits, authorization, and support for browsers.

pub(crate) mod gate;
pub(crate) mod layers;
mod methods;
pub(crate) mod web;
pub(crate) mod webkit;
