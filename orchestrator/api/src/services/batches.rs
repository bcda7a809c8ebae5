//! Runs the requests of a batch like calls of their own. They run at the same time, so that the logs
//! store many of them with one write.

use espalier_orchestrator_node::access::Caller;
use espalier_proto::v1;
use futures::{StreamExt as _, stream};
use tonic::{Request, Response, Status};

use super::channel_requests::invalid;

/// The most requests in a batch, and the most that run at the same time.
const MAX_REQUESTS: usize = 1_000;
const AT_ONCE: usize = 256;

/// Returns the status of each request.
pub(super) async fn run<T, A, F>(
    caller: Caller,
    requests: Vec<T>,
    call: impl Fn(Request<T>) -> F,
) -> Result<Response<v1::BatchResponse>, Status>
where
    F: Future<Output = Result<A, Status>>,
{
    if requests.len() > MAX_REQUESTS {
        return Err(invalid("requests", &format!("has more than {MAX_REQUESTS} entries")).into());
    }
    let calls = requests.into_iter().map(|message| {
        let mut request = Request::new(message);
        request.extensions_mut().insert(caller.clone());
        call(request)
    });
    let calls: Vec<F> = calls.collect();
    let results = stream::iter(calls)
        .buffered(AT_ONCE)
        .map(|answer| match answer {
            Ok(_) => v1::BatchResult::default(),
            Err(status) => {
                v1::BatchResult { code: status.code().into(), message: status.message().to_owned() }
            }
        })
        .collect()
        .await;
    Ok(Response::new(v1::BatchResponse { results }))
}
