//! Explains why a cluster refused a request, and what the user can do.

use espalier_process::Failure;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::status;

/// Returns a failure that describes the request, why it was refused, and what to do next.
pub(super) fn failure(what: &str, refused: &Status) -> Failure {
    let failure = status::failure(what, refused);
    match advice(refused) {
        Some(next) => failure.next(next),
        None => failure,
    }
}

fn advice(refused: &Status) -> Option<&'static str> {
    let details = refused.get_error_details();
    let advice = match details.error_info()?.reason.as_str() {
        "NODE_PRESENT" => {
            "`espalier cluster status` shows the node; to replace it with an empty one, first run `espalier cluster remove`"
        }
        "NODE_UNANSWERED" => {
            "start that node with this cluster's key and no `bootstrap` in its [cluster] section, check the address \
             and its certificate, and try again"
        }
        "NODE_UNFIT" => {
            "a node can only be added if it has this cluster's key, no `bootstrap` in its [cluster] section, and no data \
             of another cluster in its data_dir"
        }
        "NO_MAJORITY_LEFT" => {
            "start the nodes that cannot be reached, or remove those instead; `espalier cluster status` shows them"
        }
        "NOBODY_ELSE" => {
            "start another node, or put a drained one back into service with `espalier cluster drain ID --undo`"
        }
        "NOT_IN_SERVICE" => {
            "`espalier cluster status` shows the state of the node; wait until the current change is complete, and try again"
        }
        "CANNOT_LEAD" => {
            "choose another node: `espalier cluster status` shows which nodes are active and can be reached"
        }
        "BACKUP_UNFIT" => {
            "start a new cluster with the cluster.key of the old one, and restore the backup there"
        }
        _ if refused.code() == Code::NotFound => {
            "`espalier cluster status` shows the existing nodes and shards"
        }
        _ => return None,
    };
    Some(advice)
}
