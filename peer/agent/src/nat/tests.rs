use rtc_stun::message::Setter;

use super::*;

async fn observe(host: &str, ports: [u16; 2]) -> io::Result<NatClass> {
    Ok(super::observe(host, ports, ANSWER_TIMEOUTS).await?.0)
}

fn at(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

#[test]
fn the_answers_of_both_ports_decide_the_nat_class() {
    let (own, one, other) = (at("10.0.0.2:5"), at("192.0.2.1:5"), at("192.0.2.1:6"));
    for (seen, class) in [
        ([Some(own), Some(own)], NatClass::Open),
        ([Some(one), Some(one)], NatClass::PortRestricted),
        ([Some(one), Some(other)], NatClass::Symmetric),
        ([Some(own), Some(other)], NatClass::Symmetric),
        ([None, None], NatClass::NoUdp),
        ([Some(own), None], NatClass::Unspecified),
        ([None, Some(one)], NatClass::Unspecified),
    ] {
        assert_eq!(super::class(own, seen), class, "{seen:?}");
    }
}

fn response(request: &Message, seen: SocketAddr) -> Vec<u8> {
    let (ip, port) = (seen.ip(), seen.port());
    let parts: [Box<dyn Setter>; 3] = [
        Box::new(BINDING_SUCCESS),
        Box::new(request.transaction_id),
        Box::new(XorMappedAddress { ip, port }),
    ];
    let mut response = Message::new();
    response.build(&parts).unwrap();
    response.raw
}

/// Starts a STUN server that reports the addresses that `sees` returns. Returns its port.
pub(crate) async fn port(sees: impl Fn(SocketAddr) -> Vec<SocketAddr> + Send + 'static) -> u16 {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let number = socket.local_addr().unwrap().port();
    tokio::spawn(async move {
        let mut buffer = [0; MOST_BYTES];
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            let mut request = Message::new();
            request.unmarshal_binary(&buffer[..length]).unwrap();
            assert_eq!(request.typ, BINDING_REQUEST);
            for seen in sees(from) {
                let response = response(&request, seen);
                socket.send_to(&response, from).await.unwrap();
            }
        }
    });
    number
}

#[tokio::test]
async fn ports_are_asked_from_one_socket_and_believed() {
    let (one, other) = (at("192.0.2.1:5"), at("192.0.2.1:6"));
    let itself = || port(|from| vec![from]);
    let open = observe("127.0.0.1", [itself().await, itself().await]).await;
    assert_eq!(open.unwrap(), NatClass::Open);
    let says = |seen| port(move |_| vec![seen]);
    let mapped = observe("127.0.0.1", [says(one).await, says(one).await]).await;
    assert_eq!(mapped.unwrap(), NatClass::PortRestricted);
    let changing = observe("127.0.0.1", [says(one).await, says(other).await]).await;
    assert_eq!(changing.unwrap(), NatClass::Symmetric);
}

#[tokio::test]
async fn the_first_answer_of_a_port_counts_and_no_other_port_answers_for_it() {
    let (one, other) = (at("192.0.2.1:5"), at("192.0.2.1:6"));
    let twice = || port(move |_| vec![one, other]);
    let class = observe("127.0.0.1", [twice().await, twice().await]).await;
    assert_eq!(class.unwrap(), NatClass::PortRestricted);
}

#[tokio::test]
async fn no_answer_means_no_udp_and_half_an_answer_is_inconclusive() {
    let silent = || port(|_| Vec::new());
    let timeouts = [Duration::from_millis(100); 3];
    let observe = async |ports| super::observe("127.0.0.1", ports, timeouts).await.map(|it| it.0);
    let class = observe([silent().await, silent().await]).await;
    assert_eq!(class.unwrap(), NatClass::NoUdp);
    // Nothing listens on these ports. The kernel reports that, but it is not an answer either.
    assert_eq!(observe([1, 2]).await.unwrap(), NatClass::NoUdp);
    let half = [port(|from| vec![from]).await, silent().await];
    assert_eq!(observe(half).await.unwrap(), NatClass::Unspecified);
}

#[tokio::test]
async fn a_host_without_an_address_is_an_error() {
    assert!(observe("", [1, 2]).await.is_err());
}

#[tokio::test]
async fn a_nat_that_lets_the_answer_of_the_other_port_in_is_open() {
    let bind = async || UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (one, other) = (bind().await, bind().await);
    let serve = async |socket: &UdpSocket| {
        let (mut buffer, mut request) = ([0; MOST_BYTES], Message::new());
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            request.unmarshal_binary(&buffer[..length]).unwrap();
            let sender = if request.contains(ATTR_CHANGE_REQUEST) { &other } else { socket };
            sender.send_to(&response(&request, at("192.0.2.1:5")), from).await.unwrap();
        }
    };
    let ports = [&one, &other].map(|it| it.local_addr().unwrap().port());
    tokio::select! {
        class = observe("127.0.0.1", ports) => assert_eq!(class.unwrap(), NatClass::Open),
        _ = futures::future::join(serve(&one), serve(&other)) => panic!("the server has ended"),
    }
}
