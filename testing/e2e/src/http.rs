//! A blocking HTTP client. Scenarios run in ordinary threads, without an async runtime.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::de::DeserializeOwned;
use tokio::runtime::{Builder, Runtime};

/// An HTTP response.
#[derive(Debug)]
pub struct Answer {
    /// HTTP status code.
    pub status: u16,
    /// Body of the response.
    pub body: Vec<u8>,
}

/// An HTTP client. Clones share its runtime and its connections.
#[derive(Clone, Debug)]
pub struct Http {
    runtime: Arc<Runtime>,
    client: reqwest::Client,
}

impl Http {
    /// Creates a client.
    ///
    /// # Errors
    /// When the runtime cannot be started.
    pub fn new() -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let client = espalier_process::http_client().no_proxy().build()?;
        Ok(Self { runtime: Arc::new(runtime), client })
    }

    /// Sends a GET request and returns the response, whatever its status.
    ///
    /// # Errors
    /// When no complete response arrives in time.
    pub fn get(&self, url: &str, within: Duration) -> Result<Answer> {
        let request = async {
            let response = self.client.get(url).timeout(within).send().await?;
            let status = response.status().as_u16();
            let body = response.bytes().await?.to_vec();
            Ok::<_, reqwest::Error>(Answer { status, body })
        };
        self.runtime.block_on(request).with_context(|| format!("GET {url}"))
    }

    /// Sends a GET request and returns the body of the response.
    ///
    /// # Errors
    /// When the status is not 200, or no complete response arrives in time.
    pub fn get_whole(&self, url: &str, within: Duration) -> Result<Vec<u8>> {
        let answer = self.get(url, within)?;
        ensure!(answer.status == 200, "GET {url}: status {}", answer.status);
        Ok(answer.body)
    }

    /// Sends a GET request and parses the JSON response.
    ///
    /// # Errors
    /// When the status is not 200, or the body does not have the expected form.
    pub fn get_json<T: DeserializeOwned>(&self, url: &str, within: Duration) -> Result<T> {
        serde_json::from_slice(&self.get_whole(url, within)?)
            .with_context(|| format!("GET {url}: not what was expected"))
    }
}
