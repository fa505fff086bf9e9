//! Records what client processes send: replies, unsolicited events and protocol errors. Handles
//! their exits and restarts.

use history::{Event, Kind, Process};
use serde_json::Value;
use systems::client::Failure;
use systems::protocol::ServedBy;
use systems::transport::Message;
use workloads::generator::{Outcome, Update};

use super::{
    Driver, FromClient, GeneratorDriver, PendingOp, Release, outcome_update_for_generator,
};

impl Driver {
    pub(super) fn handle_client_message(
        &mut self,
        client: usize,
        message: FromClient,
        mut generator_driver: Option<&mut GeneratorDriver>,
    ) {
        match message {
            FromClient::Bytes(bytes) => {
                self.clients[client].transport.receive(&bytes);
                while let Some(message) = self.clients[client].transport.next_served() {
                    let generator_driver = generator_driver.as_deref_mut();
                    match message {
                        Ok((Message::Response(id, result), served_by)) => {
                            self.store_serving_node(client, id, served_by);
                            self.handle_response(id, result, generator_driver);
                        }
                        Ok((Message::Event(event), _)) => {
                            let key = (!event.key.is_null()).then_some(event.key);
                            self.record_unsolicited_event(
                                client,
                                event.process,
                                &event.f,
                                key,
                                event.value,
                                generator_driver,
                            );
                        }
                        Ok((Message::Hello(hello), _)) => self.clients[client].hello = hello,
                        Err(error) => self.record_protocol_error(client, &error.to_string()),
                    }
                }
            }
            FromClient::Closed => self.handle_client_exit(client, generator_driver),
            FromClient::Restarted(link) => {
                self.handle_client_exit(client, generator_driver.as_deref_mut());
                for index in self.threads_of(client) {
                    self.fail_unsent_op(index, generator_driver.as_deref_mut());
                }
                self.clients[client] = *link;
            }
        }
    }

    /// Retires the processes of a client that has exited. Their open operations are indeterminate.
    fn handle_client_exit(
        &mut self,
        client: usize,
        mut generator_driver: Option<&mut GeneratorDriver>,
    ) {
        if std::mem::replace(&mut self.clients[client].is_dead, true) {
            return;
        }
        self.paused_by[client] = None;
        for index in self.threads_of(client) {
            if self.threads[index].open.is_some() {
                let generator_driver = generator_driver.as_deref_mut();
                self.complete_operation(
                    index,
                    Kind::Info,
                    None,
                    Some("client died"),
                    generator_driver,
                );
            } else {
                self.threads[index].process += self.threads.len() as u64;
            }
            if let Some(generator_driver) = &mut generator_driver {
                generator_driver.report(&Update {
                    time: self.clock.now(),
                    thread: index,
                    f: workloads::CLIENT_EXITED,
                    key: &Value::Null,
                    value: &Value::Null,
                    error: None,
                    outcome: Outcome::Unasked,
                });
            }
        }
    }

    /// Fails an operation that was invoked while its client was down.
    pub(super) fn fail_unsent_op(
        &mut self,
        index: usize,
        generator_driver: Option<&mut GeneratorDriver>,
    ) {
        self.complete_operation(
            index,
            Kind::Fail,
            None,
            Some("client is dead"),
            generator_driver,
        );
    }

    /// Stores which server served a request, for its completion event.
    fn store_serving_node(&mut self, client: usize, id: u64, served_by: ServedBy) {
        if let Some(node) = &served_by.node
            && !self.servers.contains(node)
        {
            let servers = self.servers.join(", ");
            return self.record_protocol_error(
                client,
                &format!("the `node` of a reply is `{node}`, but must be one of {servers}"),
            );
        }
        if let Some(open) = self.pending_op(id) {
            open.served_by = served_by;
        }
    }

    /// The open or overdue operation of a request.
    fn pending_op(&mut self, id: u64) -> Option<&mut PendingOp> {
        let index = (id % self.threads.len() as u64) as usize;
        let open = self.threads[index].open.as_mut();
        let open = open.filter(|open| open.id == Some(id));
        open.or_else(|| Some(&mut self.overdue.get_mut(&id)?.0))
    }

    fn handle_response(
        &mut self,
        id: u64,
        result: Result<Value, Failure>,
        generator_driver: Option<&mut GeneratorDriver>,
    ) {
        let (kind, value, error) = match result {
            Ok(value) => (Kind::Ok, Some(value), None),
            Err(Failure::Definite(error)) => (Kind::Fail, None, Some(error)),
            Err(Failure::Indefinite(error)) => (Kind::Info, None, Some(error)),
        };
        let is_at_barrier = |open: &PendingOp| kind == Kind::Ok && open.barrier.is_some();
        // The thread is part of the id, so that it need not be looked up.
        let index = (id % self.threads.len() as u64) as usize;
        if let Some(open) = &self.threads[index].open
            && open.id == Some(id)
        {
            if !is_at_barrier(open) {
                return self.complete_operation(
                    index,
                    kind,
                    value,
                    error.as_deref(),
                    generator_driver,
                );
            }
            self.wait_at_barrier(index);
            if generator_driver.is_none() {
                self.release_barrier(index, Release::Abandoned);
            }
        } else if let Some((open, _)) = self.overdue.remove(&id) {
            self.stats.late += 1;
            if is_at_barrier(&open) {
                // The rest of the operation is never sent.
                self.record_completion(&open, Kind::Fail, None, Some("client-blocked"));
            } else {
                self.record_completion(&open, kind, value, error.as_deref());
                if let (Some(interceptor), Some(generator_driver)) =
                    (&self.interceptor, generator_driver)
                    && let Some(f) = interceptor.late_update(&self.event)
                {
                    generator_driver.report(&Update {
                        f,
                        value: &self.event.value,
                        ..outcome_update_for_generator(&open.op, self.event.time, Outcome::Unasked)
                    });
                }
            }
        }
    }

    fn complete_operation(
        &mut self,
        index: usize,
        kind: Kind,
        value: Option<Value>,
        error: Option<&str>,
        generator_driver: Option<&mut GeneratorDriver>,
    ) {
        let Some(open) = self.threads[index].open.take() else {
            return;
        };
        self.open -= 1;
        self.steps
            .on_completion(self.threads[index].client, &open.op);
        self.record_completion(&open, kind, value, error);
        let outcome = match kind {
            Kind::Ok => Outcome::Ok,
            Kind::Fail => Outcome::Fail,
            Kind::Info | Kind::Invoke => Outcome::Info,
        };
        if outcome == Outcome::Info {
            self.threads[index].process += self.threads.len() as u64;
        }
        if let Some(generator_driver) = generator_driver {
            generator_driver.report(&Update {
                value: &self.event.value,
                error,
                ..outcome_update_for_generator(&open.op, self.event.time, outcome)
            });
        }
    }

    /// Appends a completion to the history, and leaves it in `self.event`.
    pub(super) fn record_completion(
        &mut self,
        open: &PendingOp,
        kind: Kind,
        value: Option<Value>,
        error: Option<&str>,
    ) {
        let (op, process) = (&open.op, open.process);
        let client = self.threads[op.thread].client;
        let value = match (kind, value) {
            (Kind::Ok, Some(mut value)) => {
                if let Some(interceptor) = &mut self.interceptor
                    && let Err(why) = interceptor.on_success(op.f, &mut value)
                {
                    self.record_protocol_error(client, why);
                }
                value
            }
            // A failed or indeterminate operation repeats the value of its invocation.
            _ => op.value.clone(),
        };
        self.event.process = Process::Number(process);
        self.event.kind = kind;
        self.event.f.clear();
        self.event.f.push_str(op.f);
        self.event.key = (!op.key.is_null()).then(|| op.key.clone());
        self.event.value = value;
        let addressed = op.server.and_then(|server| self.servers.get(server));
        self.event.node = open.served_by.node.as_ref().or(addressed).cloned();
        self.event.error = error.map(str::to_owned);
        self.recorder.record(&mut self.event);
        if let Some(group) = &open.served_by.group {
            let event = Event::new(
                0,
                Process::observer(),
                Kind::Info,
                &self.names[client].for_history(checkers::SERVED_BY_GROUP),
                Value::Null,
            );
            self.recorder.record(&mut event.with_key(group.as_str()));
        }
        if kind == Kind::Ok {
            self.count_success();
        }
    }

    fn record_unsolicited_event(
        &mut self,
        client: usize,
        process: Option<u64>,
        f: &str,
        key: Option<Value>,
        value: Value,
        generator_driver: Option<&mut GeneratorDriver>,
    ) {
        let threads = self.threads.len() as u64;
        let index = match process {
            Some(process) => usize::try_from(process % threads.max(1)).unwrap_or(0),
            None => client,
        };
        let Some(thread) = self
            .threads
            .get(index)
            .filter(|thread| thread.client == client)
        else {
            return self.record_protocol_error(
                client,
                "an event for a process that does not belong to this client",
            );
        };
        let mut event = Event::new(
            0,
            Process::Number(thread.process),
            Kind::Info,
            &self.names[client].for_history(f),
            value.clone(),
        );
        event.key.clone_from(&key);
        let now = self.recorder.record(&mut event);
        if let Some(generator_driver) = generator_driver {
            generator_driver.report(&Update {
                time: now,
                thread: index,
                f,
                key: key.as_ref().unwrap_or(&Value::Null),
                value: &value,
                error: None,
                outcome: Outcome::Unasked,
            });
        }
    }

    fn record_protocol_error(&mut self, client: usize, what: &str) {
        const KEPT: usize = 20;
        if self.stats.protocol_errors.len() < KEPT {
            self.stats
                .protocol_errors
                .push(format!("client {}: {what}", self.clients[client].name));
        }
    }
}
