//! The orchestrator: a node with all features. The binary adds only the command line.

mod config;

use espalier_unified_dependencies as _;

use espalier_orchestrator_api::{Install, Node, StartError};

pub use self::config::ServerConfig;

/// Starts a node with reports, rehearsals and the website. When this returns, the node serves.
///
/// # Errors
/// If the node or one of its features cannot start.
pub async fn start(config: ServerConfig) -> Result<Node, StartError> {
    let ServerConfig { node, reports, website } = config;
    // The web server of a website runs on this machine.
    let own_server =
        website.as_ref().and(node.web_server.as_ref()).map(|server| server.url.to_string());
    let install: Install = Box::new(move |node, additions| {
        espalier_orchestrator_reports::install(&reports, own_server, node, additions)?;
        espalier_orchestrator_rehearsal::install(node, additions);
        espalier_orchestrator_website::install(website.as_deref(), node, additions);
        Ok(())
    });
    Node::start(node, install).await
}
