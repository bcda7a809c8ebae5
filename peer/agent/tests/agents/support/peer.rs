//! An agent under test, and what it reports about itself.

use espalier_peer::{Agent, AgentConfig};
use serde_json::Value;
use tokio::runtime::Handle;

use super::{DEADLINE, Node, wait_for};

/// An agent, and a client for its local server.
pub(crate) struct Peer {
    pub(crate) id: String,
    pub(crate) agent: Agent,
    http: reqwest::Client,
}

impl Peer {
    /// Starts an agent whose links are on loopback.
    pub(crate) async fn start(node: &Node) -> Self {
        Self::start_on(&Handle::current(), node, None).await
    }

    /// Starts an agent on this runtime. It can have its own URL for the stream.
    pub(crate) async fn start_on(runtime: &Handle, node: &Node, source: Option<String>) -> Self {
        Self::configured(runtime, node, |config| config.source = source).await
    }

    pub(crate) async fn configured(
        runtime: &Handle,
        node: &Node,
        configure: impl FnOnce(&mut AgentConfig),
    ) -> Self {
        let mut config = AgentConfig::new(&node.uri, "demo", "token");
        config.transport.bind = vec![[127, 0, 0, 1].into()];
        configure(&mut config);
        config.listen = Some(([127, 0, 0, 1], 0).into());
        let id = config.peer.to_string();
        let start = Agent::start(config);
        let agent = runtime.spawn(start).await.unwrap().unwrap();
        Self { id, agent, http: espalier_process::local_http_client().build().unwrap() }
    }

    pub(crate) async fn get(&self, path: &str) -> reqwest::Response {
        let address = self.agent.local_address().unwrap();
        let request = self.http.get(format!("http://{address}{path}")).timeout(DEADLINE);
        request.send().await.unwrap()
    }

    pub(crate) async fn stats(&self) -> Value {
        serde_json::from_str(&self.get("/stats").await.text().await.unwrap()).unwrap()
    }

    /// Returns the completed objects that came entirely from the parent.
    pub(crate) async fn taken_from_parent(&self) -> Vec<Value> {
        let stats = self.stats().await;
        let objects = stats["objects"].as_array().unwrap().iter();
        objects.filter(|object| object["from"]["parent"] == object["length"]).cloned().collect()
    }

    pub(crate) async fn newest(&self) -> u64 {
        self.stats().await["tracks"][0]["newest"].as_u64().unwrap_or_default()
    }
}

/// Starts a root and its child, and waits until data flows between them.
pub(crate) async fn root_and_child(node: &Node) -> (Peer, Peer) {
    let root = Peer::start(node).await;
    let child = child_of(&root, node).await;
    (root, child)
}

/// Starts a child of `root`, and waits until data flows between them.
pub(crate) async fn child_of(root: &Peer, node: &Node) -> Peer {
    let child = Peer::start(node).await;
    node.assign(&root.id, None, &[&child.id]);
    node.assign(&child.id, Some(&root.id), &[]);
    wait_for("the child takes objects from its parent", || async {
        (child.taken_from_parent().await.len() >= 4).then_some(())
    })
    .await;
    child
}
