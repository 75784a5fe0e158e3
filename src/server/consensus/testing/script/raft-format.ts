/** Formats Raft messages and hard state for transcripts. The prefix `[3]` is the sender's epoch. */
import { engines } from "../../engines.ts";
import { decodeHardState } from "../../raft/hard-state.ts";
import { decodeMessage, type Envelope, type Message } from "../../raft/messages.ts";
import { type FormattedMessage, formatEntries, formatPosition, type ProtocolFormat } from "./format.ts";

const kind = engines.get("raft");
if (kind === undefined) throw new RangeError("the raft engine is not registered");

export const raftFormat: ProtocolFormat = {
  kind,
  message: (bytes): FormattedMessage => {
    const { envelope, message } = decodeMessage(bytes);
    const text = `[${envelope.epoch}] ${formatMessage(message)}${formatSenderFlags(envelope)}`;
    return { type: message.type, text, periodic: isPeriodic(message) };
  },
  state: (bytes): string => {
    const { epoch, vote, untrusted, promiseMs } = decodeHardState(bytes);
    const promise = promiseMs > 0 ? `, lease promise ${promiseMs} ms` : "";
    return `epoch ${epoch}, ${vote === 0n ? "no vote" : `vote ${vote}`}${untrusted ? ", untrusted" : ""}${promise}`;
  },
};

function isPeriodic(message: Message): boolean {
  if (message.type === "heartbeat") return message.wantsResponse && !message.trusted;
  return message.type === "heartbeatResponse";
}

function formatSenderFlags({ untrusted, stalled }: Envelope): string {
  return `${untrusted ? " (untrusted)" : ""}${stalled ? " (stalled)" : ""}`;
}

const sessionSuffix = (session: number): string => (session === 1 ? "" : `, session ${session}`);

function formatMessage(m: Message): string {
  switch (m.type) {
    case "append": {
      const entries = m.entries.length === 0 ? "no entries" : formatEntries(m.entries);
      const after = formatPosition({ epoch: m.prevEpoch, index: m.prevIndex });
      return `append ${entries} after ${after}, commit ${m.commit}${sessionSuffix(m.session)}`;
    }
    case "appendResponse": {
      if (m.ok) return `appendResponse: match ${m.index}${sessionSuffix(m.session)}`;
      const hint = formatPosition({ epoch: m.hintEpoch, index: m.hintIndex });
      return `appendResponse: rejected at ${m.index}, hint ${hint}${sessionSuffix(m.session)}`;
    }
    case "heartbeat": {
      const commit = formatPosition({ epoch: m.commitEpoch, index: m.commitIndex });
      return `heartbeat${m.wantsResponse ? ` ${m.round}` : ""}, commit ${commit}${m.trusted ? ", trusted again" : ""}`;
    }
    case "heartbeatResponse":
      return `heartbeatResponse ${m.round}${m.promiseMs > 0 ? `, lease promise ${m.promiseMs} ms` : ""}${sessionSuffix(m.session)}`;
    case "preVote":
    case "vote": {
      const log = formatPosition({ epoch: m.lastEpoch, index: m.lastIndex });
      return `${m.type}, last entry ${log}${m.transfer ? " (leadership transfer)" : ""}`;
    }
    case "preVoteResponse":
      return `preVoteResponse for ${m.proposedEpoch}: ${m.granted ? "granted" : "rejected"}`;
    case "voteResponse":
      return `voteResponse: ${m.granted ? "granted" : "rejected"}`;
    case "timeoutNow":
      return "timeoutNow";
    case "readRequest":
      return "readRequest";
    case "readResponse":
      return `readResponse: ${m.ok ? `index ${m.index}` : "rejected"}`;
  }
}
