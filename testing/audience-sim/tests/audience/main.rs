//! Compares simulated viewers with the same viewers on the CDN alone.

mod draws;
mod pages;
mod scenes;

use espalier_testing_audience_sim::audience::{Scene, scenes};

fn scene(name: &str) -> Scene {
    scenes().into_iter().find(|scene| scene.name == name).expect("a scene")
}
