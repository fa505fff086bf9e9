use super::segment::{Endpoint, FIN};
use super::*;
use Direction::{Reply, Request};

/// The client's sequence numbers wrap around during a test.
const CLIENT_SEQ: u32 = u32::MAX - 2;

/// Sends a segment at this offset of its stream, and returns what the switch delivers.
fn send(
    tap: &mut Tap,
    direction: Direction,
    offset: u32,
    flags: u8,
    payload: &[u8],
) -> Vec<(u8, Vec<u8>)> {
    let ends = ["10.9.0.2:4000", "10.9.0.1:7"].map(|addr| Endpoint {
        mac: [2; 6],
        addr: addr.parse().unwrap(),
    });
    let side = direction as usize;
    let seq = [CLIENT_SEQ, 500][side].wrapping_add(offset);
    let frame = Segment {
        from: ends[side],
        to: ends[1 - side],
        seq,
        ack: 0,
        flags,
        payload,
    }
    .to_frame();
    if !tap.take_frame(direction, (0, "n1"), &frame, 1) {
        tap.frames.push((0, direction, frame));
    }
    delivered(tap)
}

fn delivered(tap: &mut Tap) -> Vec<(u8, Vec<u8>)> {
    let frames = tap.frames.drain(..);
    frames
        .map(|(.., frame)| {
            Segment::parse(&frame)
                .map(|it| (it.flags, it.payload.to_vec()))
                .unwrap()
        })
        .collect()
}

/// What a tap records of one connection. Each segment says whether it is a request.
pub(super) fn record<'a>(
    recording: Recording,
    segments: impl Iterator<Item = (bool, &'a [u8])>,
) -> Vec<Message> {
    let mut tap = Tap::default();
    tap.handle(1, TapRequest::Start(recording), 0);
    send(&mut tap, Request, 0, SYN, &[]);
    let mut offsets = [1; 2];
    for (is_request, bytes) in segments {
        let direction = if is_request { Request } else { Reply };
        send(&mut tap, direction, offsets[direction as usize], ACK, bytes);
        offsets[direction as usize] += bytes.len() as u32;
    }
    tap.transcript.finish()
}

fn act(tap: &mut Tap, action: Action, stage: Stage) {
    let call = ActionCall {
        fault: 1,
        stage,
        action,
        services: Vec::new(),
        data_dir: None,
    };
    tap.handle(9, TapRequest::Act(Box::new(call)), 2);
}

const DATA: &[u8] = &[0xfe; 40];

/// A connection whose second request of `acquire` is held.
fn holding() -> (Tap, Action) {
    let mut tap = Tap::default();
    let trigger = json!({"step": "acquire", "message": "request", "nth": 2});
    let trigger = Action::StepTrigger(serde_json::from_value(trigger).unwrap());
    tap.handle(1, TapRequest::Step("acquire".to_owned()), 0);
    act(&mut tap, trigger.clone(), Stage::Arm);
    let earlier = [
        (Request, 0, SYN, &[][..]),
        (Reply, 0, SYN | ACK, &[]),
        (Request, 1, ACK, DATA),
        (Reply, 1, ACK, DATA),
        (Request, 1, ACK, DATA),
    ];
    for (direction, offset, flags, payload) in earlier {
        assert_eq!(send(&mut tap, direction, offset, flags, payload).len(), 1);
    }
    assert_eq!(tap.responses.len(), 1, "a retransmission fired the trigger");
    assert_eq!(send(&mut tap, Request, 41, ACK, DATA), []);
    assert!(matches!(tap.responses[1], (9, Ok(_))));
    (tap, trigger)
}

#[test]
fn a_late_request_arrives_once_and_before_the_end_of_its_stream() {
    let (mut tap, trigger) = holding();
    act(
        &mut tap,
        Action::Message(MessageFault::Delay),
        Stage::Install,
    );
    act(&mut tap, trigger, Stage::Heal);
    assert_eq!(send(&mut tap, Request, 41, ACK, DATA), []);
    assert_eq!(send(&mut tap, Request, 81, FIN, &[]), []);
    assert_eq!(send(&mut tap, Reply, 41, ACK, DATA).len(), 1);
    act(&mut tap, Action::Message(MessageFault::Delay), Stage::Heal);
    assert_eq!(
        delivered(&mut tap),
        [(ACK, DATA.to_vec()), (FIN, Vec::new())]
    );
}

#[test]
fn reordered_segments_are_delivered_in_order_without_a_retransmission() {
    let mut tap = Tap::default();
    send(&mut tap, Request, 0, SYN, &[]);
    assert_eq!(send(&mut tap, Request, 7, FIN, &[]), []);
    for _ in 0..2 {
        assert_eq!(send(&mut tap, Request, 3, ACK, b"cd"), []);
    }
    let first = [(ACK, b"ab".to_vec()), (ACK, b"cd".to_vec())];
    assert_eq!(send(&mut tap, Request, 1, ACK, b"ab"), first);
    let rest = [(ACK, b"ef".to_vec()), (FIN, Vec::new())];
    assert_eq!(send(&mut tap, Request, 5, ACK, b"ef"), rest);
}

#[test]
fn a_lost_request_never_arrives_and_both_ends_get_the_reset_that_they_expect() {
    for fault in [MessageFault::Reset, MessageFault::Drop] {
        let (mut tap, _) = holding();
        act(&mut tap, Action::Message(fault), Stage::Install);
        assert_eq!(tap.frames.is_empty(), fault == MessageFault::Drop);
        act(&mut tap, Action::Message(fault), Stage::Heal);
        let numbers = Vec::from_iter(
            tap.frames
                .drain(..)
                .map(|(.., frame)| Segment::parse(&frame).unwrap().seq),
        );
        assert_eq!(numbers, [CLIENT_SEQ.wrapping_add(41), 541]);
        assert_eq!(send(&mut tap, Request, 41, ACK, DATA), [(RST, Vec::new())]);
        assert_eq!(tap.transcript.messages[2].delivered_ns, None);
    }
}

#[test]
fn a_fault_on_a_released_message_is_not_verified() {
    let (mut tap, trigger) = holding();
    act(&mut tap, trigger, Stage::Heal);
    assert_eq!(delivered(&mut tap), [(ACK, DATA.to_vec())]);
    act(
        &mut tap,
        Action::Message(MessageFault::Drop),
        Stage::Install,
    );
    assert!(tap.responses.last().unwrap().1.is_err());
}

#[test]
fn a_refusing_server_accepts_no_connection_until_it_is_healed() {
    let ((mut tap, _), fault) = (holding(), Action::Message(MessageFault::Refuse));
    act(&mut tap, fault.clone(), Stage::Install);
    assert_eq!(delivered(&mut tap), [(RST, Vec::new()), (RST, Vec::new())]);
    assert_eq!(
        send(&mut tap, Request, 900, SYN, &[]),
        [(RST | ACK, Vec::new())]
    );
    act(&mut tap, fault, Stage::Heal);
    assert_eq!(send(&mut tap, Request, 900, SYN, &[]), [(SYN, Vec::new())]);
}

#[test]
fn a_silent_connection_passes_no_keep_alive() {
    for (fault, passed) in [
        (MessageFault::Isolate, 0),
        (MessageFault::Drop, 0),
        (MessageFault::Delay, 1),
    ] {
        let (mut tap, _) = holding();
        act(&mut tap, Action::Message(fault), Stage::Install);
        assert_eq!(send(&mut tap, Reply, 40, ACK, &[]).len(), passed);
        assert_eq!(send(&mut tap, Request, 81, ACK, &[]).len(), passed);
        act(&mut tap, Action::Message(fault), Stage::Heal);
        assert_eq!(tap.flows.values().next().unwrap().delivered[1], 541);
    }
}
