//! The CPUs on which the pages of a scene run.

use std::time::Duration;

use super::scenes::{Ingredient, Scene};
use crate::action::Action;
use crate::network::Network;
use crate::processor::{Hardware, Job, OTHERS, ProcessorId, Thread, ThreadId, Work};

/// These are assumed. Their video costs a page nothing, because they decode it in hardware.
pub(super) const COMPUTER: Hardware = Hardware { cores: 4, speed: 1.5 };
pub(super) const PHONE: Hardware = Hardware { cores: 4, speed: 0.5 };

/// How often the work that goes on all the time is due.
pub(super) const FRAME: Duration = Duration::from_millis(40);

/// One computer that runs all browsers and the servers, as in the comparison of real browsers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Machine {
    pub(super) cores: u32,
    /// Their speed, at which about as many are busy as in the real runs.
    pub(super) speed: f64,
    /// The share of a core that a browser needs to decode and show the video.
    pub(super) playing: f64,
    /// The video's frames per second.
    pub(super) frame_rate: u32,
    /// The cores that the encoder, the CDN, the node and the harness take.
    pub(super) others: f64,
}

impl Machine {
    pub(super) fn start(&self, scene: &Scene, network: &mut Network) -> ProcessorId {
        let speed = self.speed * scene.speed;
        let processor = network.add_processor(Hardware { cores: self.cores, speed });
        network.processor(processor).delays_lines = scene.has(Ingredient::Jitter);
        processor
    }

    /// Chromium stops the picture two frames before the end of its buffer.
    pub(super) fn undecoded(&self) -> Duration {
        Duration::from_secs(2) / self.frame_rate
    }

    /// Gives the CPU the other programs' work of one [`FRAME`].
    pub(super) fn load(&self, processor: ProcessorId, network: &mut Network) {
        let threads = [Thread::Main, Thread::Network, Thread::Media];
        for thread in threads {
            let share = self.others / threads.len() as f64;
            occupy(processor, (OTHERS, thread), share, network);
        }
    }
}

/// Gives a thread its work of one [`FRAME`]. Encoders and decoders that are behind skip nothing.
pub(super) fn occupy(processor: ProcessorId, thread: ThreadId, share: f64, network: &mut Network) {
    let work = Work { cost: FRAME.mul_f64(share), then: Action::nothing() };
    network.submit(processor, thread, Job::Known(work));
}
