/**
 * The released tests that may fail on the working tree. That a change was wanted is no reason: give the new behaviour a new
 * name or option instead. An exception whose test passes, or is no longer selected, fails the check.
 */

type Reason =
  /** The wrong result that the release gave. */
  | { readonly corrected: string }
  /** How two releases contradict each other, and why the kept behaviour cannot repeat or lose work. */
  | { readonly conflict: string }
  /** What the test asserts that docs/compatibility.md does not promise. A result or a default is always promised. */
  | { readonly unpromised: string }
  /** The race in the test itself. Such a test may pass or fail. */
  | { readonly flaky: string };

type Exception = Reason & {
  /** Titles by `release:file`. Use a pattern only for generated titles. */
  readonly tests: Readonly<Record<string, readonly (string | RegExp)[]>>;
  /** The tests fail by waiting for ever, so they get a short timeout. One that a helper defines does not run. */
  readonly hangs?: true;
  /** The tests loop for ever in virtual time, where no timeout can end them, so they do not run. */
  readonly spins?: true;
};

export const EXCEPTIONS: readonly Exception[] = [
  {
    unpromised: "The test checks text in the release's own checkout, which lacks a warning of 0.10.",
    tests: {
      "b14e5d9:test/telemetry/warning-limits.test.ts": ["the reference explains exactly the declared warnings"],
    },
  },
  {
    unpromised: "The test lists what a procedure calls after its commit. Routed writes add two functions.",
    tests: {
      "b14e5d9:src/client/backends/postgres/sql/migrations.test.ts": [
        "after its commit, a procedure that writes only calls header, which hadNoEffect relies on",
      ],
    },
  },
  {
    corrected:
      "`lease keep-alive` ran on when a TTL had passed since it sent its last successful renewal, so a script's job " +
      "could outlive its lease. It now exits before that.",
    tests: {
      "b14e5d9:src/cli/commands/lease-renewal.test.ts": [
        "it ends when a whole TTL has passed since the last response",
        "a response that takes more than a third of the TTL still counts",
      ],
    },
  },
  {
    conflict:
      "0.6 limited calls after one slow response, and every burst to a lock backend, which failed calls that 0.5 " +
      "completed. The limit now needs evidence of a queue. The current tests give it that, and assert the same.",
    tests: {
      "8c514f1:src/client/drivers/overload.test.ts": ["an abandoned claim counts as load until its request ends"],
    },
  },
  {
    flaky: "The test also counts the connections that timeouts close before the limit begins, which depends on jitter.",
    tests: {
      "8c514f1:test/overload/consul.integration.test.ts": [
        "completes 70% of its capacity at twice the capacity, with bounded connections and memory",
      ],
    },
  },
  {
    flaky: "The test measures the limited rate from four deadlines on, but a trial that timeouts start ends later.",
    tests: {
      "b6b928b:test/overload/consul.integration.test.ts": [
        "completes 70% of its capacity at twice the capacity, with bounded connections and memory",
      ],
    },
  },
  {
    unpromised: 'The tests use "0.7" as an unknown version of `defaults`. The current ones use another.',
    tests: {
      "8c514f1:test/arguments/defaults.slow.test.ts": [
        "an unknown version is refused",
        "the Nest module, start(), the CLI and the checks pass it to their clients",
      ],
    },
  },
  {
    flaky: "The test gives the first lookup of a service 20 ms of real time. A later response is a TIMEOUT.",
    tests: {
      "1bd7da4:test/discovery/service-fetch.test.ts": [
        "returns the last 503 if every attempt fails, and rejects on abort or when no instance exists",
      ],
    },
  },
  {
    corrected:
      "A step that had done its work failed its task if the result exceeded 1.3 MB, and tx.complete() refused that " +
      "result. The limit was documented. It is now 14 MiB, at which the current tests assert the same refusals.",
    tests: {
      "1eaccc7:test/work/steps/step-values.test.ts": [
        "a result that is too large fails the task without repeating the step",
      ],
      "1eaccc7:test/work/steps/replay.test.ts": ["a handler cannot catch the error for a limit"],
      "1eaccc7:test/backends/postgres/complete.test.ts": [
        "a step can be completed again after a rollback, but not after a commit or its end",
      ],
    },
  },
  {
    corrected:
      "continueWith() failed its task above the documented limit of 1.3 MB, even with the input that submit() had " +
      "accepted. The limit is now 14 MiB, so the test's handler continues for ever.",
    spins: true,
    tests: {
      "1eaccc7:test/work/steps/continuation.test.ts": ["an oversize input fails the task, which keeps its steps"],
    },
  },
  {
    corrected:
      "An exported lease kept its checkpoint, which etcd does not clear by default. The lease then expired earlier " +
      "than each renewal had reported.",
    tests: { "1eaccc7:test/etcd/snapshots/edge-cases.soak.test.ts": ["a lease's checkpoint"] },
  },
  {
    corrected:
      "Work that a failed step had left running committed effects and wrote under the next step. A limiter's job in " +
      "that context cannot be told from it, and now gets a warning.",
    tests: {
      "1eaccc7:test/work/steps/limiters.slow.test.ts": [
        "a step that calls the task's methods in the context of a failed step loses nothing",
      ],
    },
  },
  {
    corrected:
      "A suspension at once released every lock in the handler's async context, even in another caller's critical " +
      "section. A lock from acquire() now gets one session TTL to end, and these tests wait half as long.",
    tests: {
      "c2809dd:test/work/steps/held-locks.test.ts": [/^a suspension releases a .* from (acquire|tryAcquire)\(\)/],
    },
  },
  {
    corrected: "A function in an isolated handler's result failed the attempt, so finished work ran again.",
    tests: { "1eaccc7:test/isolated/boundary.test.ts": ["what cannot cross is refused"] },
  },
  {
    corrected: "A valid PostgreSQL URL with several hosts was refused.",
    tests: {
      "ec2a199:test/backends/postgres/environments.test.ts": [
        "wrong passwords, databases and host lists fail with a remedy",
      ],
      "c2809dd:test/backends/postgres/environments.test.ts": [
        "wrong passwords, databases and host lists fail with a remedy",
      ],
    },
  },
  {
    corrected:
      "A barrier reported a run or try that had been undone as a successful duplicate, although the manual says " +
      "STEP_REFUSED. A saga that reused an expired ID then ended as done without that step's effect. " +
      "The test of sweep() counts the rows that the test of every order leaves.",
    tests: {
      "e0cf9c7:test/sagas/sql-barrier.test.ts": [
        "keeps empty cancels, hanging tries and duplicates out, in every order",
        "what failed was not done, what returned nothing is known again, and old rows go",
      ],
      "597440a:test/sagas/barrier.test.ts": [
        "in every order of tries, confirmations and cancellations each takes effect once, and none for ever",
      ],
      "597440a:test/sagas/sql-barrier.test.ts": [
        "keeps empty cancels, hanging tries and duplicates out, in every order",
        "what failed was not done, what returned nothing is known again, and old rows go",
      ],
      "ec2a199:test/sagas/sql-barrier.test.ts": [
        "filters out a cancel without a try, a try after its cancel, and duplicates, in every order",
        "a failed call can be retried, a call that returns undefined is still deduplicated, and sweep() deletes old rows",
      ],
      "c2809dd:test/sagas/barrier.test.ts": [
        "in every order of try, confirm and cancel, each call takes effect at most once, and a try after its cancel has no effect",
      ],
      "c2809dd:test/sagas/sql-barrier.test.ts": [
        "filters out a cancel without a try, a try after its cancel, and duplicates, in every order",
        "a failed call can be retried, a call that returns undefined is still deduplicated, and sweep() deletes old rows",
      ],
    },
  },
  {
    unpromised: "The test calls the internal class HoldScope.",
    tests: { "c2809dd:test/work/steps/held-locks.test.ts": [/^a scope releases a driver's lock from /] },
  },
  {
    conflict:
      "0.2 left a returned handler's waits pending. 0.3 rejected them, which could end the worker's process and so " +
      "repeat its other tasks. Pending waits run nothing, and a warning reports them.",
    tests: {
      "c2809dd:test/work/steps/unwinding.test.ts": [
        "finally, using, lock.run and a shared limiter unwind after a return with a losing wait",
      ],
    },
  },
  {
    conflict:
      "0.1 failed or compensated finished work whose result was large or not JSON, so a retry repeated it. 0.2 " +
      "completes that work.",
    tests: {
      "597440a:test/behaviour/tasks.test.ts": [
        "a task that nobody begins in time fails, by the store's time; a large result comes back whole",
      ],
      "e0cf9c7:test/behaviour/tasks.test.ts": [
        "a task that nobody begins in time fails, by the store's time; a large result comes back whole",
      ],
      "597440a:test/work/task-bounds.test.ts": [
        "results are kept whole up to 1.3 MB; beyond that the task fails at once, with the size and what to do",
        "what JSON cannot say, and what is too large on the way, fails the task and not its worker",
      ],
      "e0cf9c7:test/work/task-bounds.test.ts": [
        "results are kept whole up to 1.3 MB; beyond that the task fails at once, with the size and what to do",
        "what JSON cannot say, and what is too large on the way, fails the task and not its worker",
      ],
      "597440a:test/sagas/saga.test.ts": [
        "a saga whose record grows too large is undone, also the step that returned too much",
        "what cannot be used is said",
      ],
      "e0cf9c7:test/sagas/saga.test.ts": [
        "a saga whose record grows too large is undone, also the step that returned too much",
      ],
      "597440a:test/arguments/encodings.test.ts": [
        "results, checkpoints, progress and step outputs that JSON cannot represent fail the work",
      ],
    },
  },
  {
    corrected:
      "0.2 returned null, a shortened copy or an older checkpoint as if it were the value. A value is now whole, or" +
      " reading it throws.",
    tests: {
      "ec2a199:test/arguments/results.test.ts": [
        "a task stores the lossy JSON form of its result, checkpoint and progress, with one warning each",
        "saga steps, TCC services and barriers store the lossy JSON form of a result, and nothing is rolled back",
        "a task with an oversized result completes and commits its effects; an oversized checkpoint is skipped",
      ],
      "ec2a199:test/behaviour/tasks.test.ts": [
        "a task that is not started within queueMs fails; a large result is returned intact, and an oversized one as null",
      ],
      "ec2a199:test/sagas/saga.test.ts": [
        "a step output that does not fit in the saga record is stored as null, and the saga completes without compensation",
      ],
      "ec2a199:test/work/task-bounds.test.ts": [
        "results of up to 1.3 MB are stored in full; a task with a larger result completes with a null result",
      ],
      "ec2a199:test/work/task-codec.test.ts": [
        "a result that cannot be encoded or is too large gives a warning, and the task succeeds",
      ],
    },
  },
  {
    conflict:
      "0.2 aborted handlers at close() and at a drain's timeout, and ran even a last attempt again. 0.1 never " +
      "exceeded `attempts`. Handlers now get time to finish and a last attempt counts, so it cannot repeat.",
    tests: {
      "ec2a199:test/work/attempts.test.ts": [
        "close() aborts a handler and hands its work back uncounted, with 1 attempts",
        "a second close() does not cut the hand-back short",
        "a handler can await close()",
        "a drain that times out hands the work back uncounted",
        "no handler starts after a drain has timed out during its start write",
        "after close(), the next run of a task loads its checkpoint, ignores queueMs, and leaves no state",
        "close() hands back the messages that consumer() has delivered, and receive() then throws CLOSED",
        "close() does not wait for the start writes of tasks with one attempt",
      ],
      "ec2a199:test/work/task-model/task-model.test.ts": [
        "every option holds in random combinations of key, priority, delay, rate, attempts, dependencies, pause and drain",
      ],
    },
  },
  {
    conflict:
      "At a drain's timeout, 0.2 aborted a message's handler and ran it again. 0.1 let it finish, which repeats " +
      "nothing.",
    hangs: true,
    tests: {
      "ec2a199:test/backends/postgres/messages-pgbouncer.test.ts": [
        "a drain that times out aborts the handler, and hands its message back uncounted",
      ],
    },
  },
  {
    conflict:
      "Beyond the limit on results, 0.2 rejected the call of a child that had succeeded, so a handler could repeat " +
      "or compensate its work. 0.3 fails the parent, whatever it catches, and runs nothing further.",
    tests: {
      "ec2a199:test/work/steps/children.test.ts": [
        "calls fail once the results of their children exceed the limit, and those results are not read",
      ],
    },
  },
  {
    conflict:
      "0.1 counted an attempt for every message that a crashed consumer had fetched, and so could dead-letter " +
      "messages that no handler had seen. 0.2 does not, which loses no work.",
    tests: {
      "597440a:test/work/handoff.test.ts": ["messages sent 0 ms after a consumer crashed arrive as b 1, a 2"],
      "597440a:test/work/topics.test.ts": [
        "what a member acknowledged is not seen again, also behind what it had not done; a dead one's acks are fenced",
      ],
    },
  },
  {
    conflict:
      "remove() of a done task returned false in 0.1, and deletes it since 0.2. The task has finished, so no " +
      'pending work is lost. `{ state: "failed" }` has the meaning of 0.1.',
    tests: {
      "597440a:test/work/task-operations.test.ts": [
        "concurrent retries run a failed task once, with its input of length undefined",
        "concurrent retries run a failed task once, with its input of length 5",
        "concurrent retries run a failed task once, with its input of length 1000000",
      ],
    },
  },
  {
    conflict: "0.2 expired history after 90 s, and 0.1 kept it. Keeping it loses no event for a slow watcher.",
    tests: {
      "ec2a199:src/cli/serve/config.test.ts": [
        "compaction settings reach the member only if they are given, because they keep history from expiring",
      ],
    },
  },
  {
    conflict:
      "0.2 rejected participants that 0.1 admitted. Waiting for the largest number turns none away, and starts no " +
      "round early.",
    tests: {
      "ec2a199:src/client/coordination/barriers.test.ts": [
        "a participant that expects another number of parties gets MISMATCH, and starts no round",
      ],
    },
  },
  {
    conflict:
      "After a crash, 0.2 at once deleted the user's keys on a session, which 0.1 kept until it expired. Keeping " +
      "them loses no data.",
    tests: {
      "ec2a199:test/embedded/restart.test.ts": ["ends that process's sessions, and no other lease"],
    },
  },
  {
    corrected: "A message that had not been sent when its call timed out was stored a minute later, after the outage.",
    tests: {
      "c2809dd:test/work/queue-faults.test.ts": [
        "send, publish and submit honour their timeout or abort signal during an outage",
      ],
      "597440a:test/work/queue-faults.test.ts": [
        "a send, a publish or a submit that is given up ends in time, whatever the store does",
      ],
    },
  },
  {
    corrected: "release() resolved before its write, so a new watch or the next process still saw the lock.",
    tests: {
      "ec2a199:test/embedded/release.test.ts": [
        "without listeners, it does not wait for the deletion, and no later call sees the holder",
      ],
    },
  },
  {
    corrected: "A topic kept up to 1,000 messages per partition beyond retainBytes.",
    tests: {
      "ec2a199:test/work/topics.test.ts": [
        "retention by age or size keeps messages that a group has not processed, unless retainUndone is false",
        "messages beyond retainBytes are trimmed once a slow group has processed them",
      ],
      "597440a:test/work/topics.test.ts": [
        "retention by time and size keeps what a group has not done",
        "what was too much while a group was slow goes when that has done it",
      ],
    },
  },
  {
    corrected: "The dashboard warned of a missing worker although no task was ready to run.",
    tests: {
      "ec2a199:test/dashboard/work-routes.test.ts": [
        "flags a type or queue that has waiting work and no worker, unless it is paused",
      ],
    },
  },
  {
    corrected: "A saga that no process could continue was reported as running.",
    tests: {
      "597440a:test/sagas/saga.test.ts": ["a saga of other steps is left to those that have them"],
    },
  },
  {
    corrected: "A replay saw another error class than the first run, and took another branch.",
    tests: {
      "ec2a199:test/work/steps/step-failures.test.ts": [
        "a handler that recognizes its own error class only in the first run is warned",
      ],
    },
  },
  {
    corrected: "A sleep or receive until a time that had just passed failed its task.",
    tests: {
      "ec2a199:test/work/steps/step-values.test.ts": ["bad arguments reject with the remedy, and store nothing"],
    },
  },
  {
    corrected: "A write was reported as rejected with NO_SPACE, although etcd can apply it.",
    tests: {
      "e0cf9c7:src/store/remote/calls.test.ts": ["a lack of space is passed on, and it is never repeated"],
      "e0cf9c7:src/store/remote/diagnostics.test.ts": ["a call that failed is told of with its error"],
    },
  },
  {
    corrected: "An unused semaphore left its limit in the store for ever.",
    tests: {
      "e0cf9c7:src/coordination/quorate.test.ts": [
        "recipes of one program share a session; closing gives all up and leaves nothing behind",
      ],
    },
  },
  {
    conflict:
      '597440a rejected arguments that e0cf9c7 had accepted, such as "500" for a number. They are converted, so the' +
      " call does its work. In public-calls, an accepted close() also fails the later tests; differential.test.ts " +
      "compares those calls.",
    tests: {
      "597440a:test/arguments/encodings.test.ts": [
        "lone surrogates are rejected wherever text is stored as UTF-8",
        "what JSON cannot represent is rejected before anything is written",
        "HTTP participants check request and response bodies",
      ],
      "597440a:test/arguments/released-usage.test.ts": ["one options object can configure a lock and its acquire()"],
      "597440a:test/arguments/public-calls.test.ts": [
        /^\(o?\) =>/,
        "another unknown option gets one warning, however often and through however many calls it passes",
        "undefined, null, Infinity, listed schedules and handler contexts are accepted without a warning",
        "a lock that is passed as options ends the wait when it is released",
        "the methods of a TCC service keep their this",
        "connect accepts URL objects and { endpoints }",
      ],
    },
  },
  {
    unpromised: "The test expects the rejection, or the absence, of a setting that is now supported.",
    tests: {
      "597440a:src/client/backends/consul/settings.test.ts": ["invalid settings are named, and tokens are not shown"],
      "e0cf9c7:src/cli/serve/config.test.ts": [
        "every flag is read from the command line, the environment and the file",
        "unknown key",
        "what etcd has for TLS beside",
        "clients that show certificates of nobody",
        "clients that need no certificate, and need one",
        "members that show no certificates",
        "authentication",
        "discovery",
        "experimental",
        "number too small",
        "number too large",
        "negative",
        "pre-vote off",
        "URL twice",
        "advertised everywhere",
        "advertised port 0",
        "time as revisions",
        "no flag is both supported and refused, and each default can be read",
      ],
      "e0cf9c7:src/cli/program.test.ts": ["it has every flag of serve with its default, and no other"],
      "ec2a199:test/work/steps/steps.test.ts": ["options of a step are refused before it runs"],
    },
  },
  {
    unpromised: "The test expects the rejection of delayMs with a key or dependencies, which is now supported.",
    hangs: true,
    tests: {
      "597440a:test/work/task-graph.test.ts": ["large inputs wait, too; what cannot be is said"],
      "597440a:test/work/task-limits.test.ts": ["limits and dependencies together; bad limits are refused"],
    },
  },
  {
    unpromised: "The test compares the wording of a message, or the whole list of warnings.",
    tests: {
      "ec2a199:test/work/relay.test.ts": [
        "a relay warns while it waits for capacity, but not about an outage that the target's client reports",
      ],
      "ec2a199:test/work/steps/step-failures.test.ts": [
        "an error that is rethrown after a compensating step fails the task at once",
      ],
      "597440a:test/arguments/encodings.test.ts": [
        "a handler that returns a library's object succeeds with one warning",
      ],
      "e0cf9c7:src/cli/program.test.ts": [
        "the environment gives what the command line does not, and is named when it is wrong",
      ],
      "e0cf9c7:test/discovery/checks.test.ts": ["a command"],
      "e0cf9c7:test/discovery/services.test.ts": [
        "an instance is up when all have passed, and down after several failures in a row",
        "one that fails with a whole page, or without a word, is down, and comes back",
      ],
      "e0cf9c7:test/embedded/failure.test.ts": [
        "tells a logger what it does",
        "whose disk fails ends alone: its store is closed, with the reason",
      ],
      "e0cf9c7:src/cli/template/language.test.ts": [
        "say in which line what is wrong, and what to do",
        "include others of their folder, which say by themselves what is wrong",
      ],
      "ec2a199:test/e2e/cli-dev.test.ts": [
        "a three-member cluster restarts a killed member, and keeps its data across a stop and start",
      ],
    },
  },
  {
    unpromised: "The test expects a read to wait 2 s for a frozen member. It succeeds after 1.5 s.",
    tests: {
      "ec2a199:src/client/connection/remote/calls.test.ts": [
        "a read waits half of its timeout for a frozen member, and then fails over",
      ],
      "597440a:src/client/connection/remote/calls.test.ts": [
        "a read leaves a member that does not answer half of its time, and finds another",
      ],
    },
  },
  {
    unpromised: "The test counts or intercepts the library's own requests to the store.",
    tests: {
      "ec2a199:test/work/steps/cost.test.ts": [
        "a step is one write of little more than its result, however many steps precede it",
      ],
      "ec2a199:test/work/workers.test.ts": [
        "workers are listed with their process and load, write nothing while idle, and leave when drained",
      ],
      "ec2a199:test/work/tasks.test.ts": [
        "no handler starts after drain(), even if its task was claimed and is loading its checkpoint",
      ],
      "597440a:test/work/tasks.test.ts": [
        "no handler starts after drain(), even if its task was claimed and is loading its checkpoint",
      ],
      "597440a:test/work/queue-cost.test.ts": ["40 workers drain a backlog in large batches, and lose few claims"],
    },
  },
  {
    unpromised: "The test expects the schema version of its release.",
    tests: {
      "ec2a199:test/backends/postgres/cli.test.ts": ["migrate creates the schema once"],
    },
  },
  {
    unpromised: "The test calls a method that was marked as internal.",
    tests: {
      "ec2a199:test/backends/postgres/large-backlog.test.ts": [
        "the dashboard marks the counts that it stopped, and counts() and length() stay exact",
      ],
    },
  },
  {
    unpromised: "The test expects the rejection of three-phase commit, which is now supported.",
    hangs: true,
    tests: {
      "e0cf9c7:test/coordinator/faults.test.ts": ["three phases are refused, with the reason"],
    },
  },
  {
    unpromised: "The test waits for the DNS server to use the store's random source.",
    hangs: true,
    tests: {
      "e0cf9c7:test/discovery/dns.test.ts": [
        "who asks without reading the answers is answered no further until it does",
      ],
    },
  },
  {
    unpromised: "The test lists the library's own keys, which now include the history of a cancelled task.",
    tests: {
      "e0cf9c7:test/work/cancellation.test.ts": [
        "one that is delayed, or waits for its next attempt, ends at once and leaves nothing",
      ],
    },
  },
  {
    unpromised:
      "The test's scripted server cannot parse the watch of an empty range that the client now sends, which real " +
      "servers refuse.",
    tests: {
      "e0cf9c7:src/store/remote/watches.property.test.ts": [
        "a watch over streams that fail at any point gives exactly the changes of the keyspace, in order",
      ],
    },
  },
  {
    flaky: "The test allows 50 ms of real time to read the list of instances.",
    tests: {
      "597440a:test/discovery/service-dispatcher.test.ts": ["ends when it is given up, or nobody answers in time"],
    },
  },
];
