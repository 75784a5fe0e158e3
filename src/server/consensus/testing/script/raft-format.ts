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
    const { epoch, vote, untrusted, leaseDurationMs } = decodeHardState(bytes);
    const promise = leaseDurationMs > 0 ? `, lease promise ${leaseDurationMs} ms` : "";
    return `epoch ${epoch}, ${vote === 0n ? "no vote" : `vote ${vote}`}${untrusted ? ", untrusted" : ""}${promise}`;
  },
};

/** Returns true for heartbeat responses, and for heartbeats that request one and do not restore the peer's trust. */
function isPeriodic(message: Message): boolean {
  if (message.type === "heartbeat") return message.wantsResponse && !message.trusted;
  return message.type === "heartbeatResponse";
}

function formatSenderFlags({ untrusted, stalled }: Envelope): string {
  return `${untrusted ? " (untrusted)" : ""}${stalled ? " (stalled)" : ""}`;
}

/** Omits the first replication session, so the number appears only after the leader has detected a peer's restart. */
const sessionSuffix = (session: number): string => (session === 1 ? "" : `, session ${session}`);

function formatMessage(message: Message): string {
  switch (message.type) {
    case "append": {
      const entries = message.entries.length === 0 ? "no entries" : formatEntries(message.entries);
      const previous = formatPosition({ epoch: message.prevEpoch, index: message.prevIndex });
      return `append ${entries} after ${previous}, commit ${message.commit}${sessionSuffix(message.session)}`;
    }
    case "appendResponse": {
      if (message.ok) return `appendResponse: match ${message.index}${sessionSuffix(message.session)}`;
      const hint = formatPosition({ epoch: message.hintEpoch, index: message.hintIndex });
      return `appendResponse: rejected at ${message.index}, hint ${hint}${sessionSuffix(message.session)}`;
    }
    case "heartbeat": {
      const commit = formatPosition({ epoch: message.commitEpoch, index: message.commitIndex });
      const round = message.wantsResponse ? ` ${message.round}` : "";
      return `heartbeat${round}, commit ${commit}${message.trusted ? ", trusted again" : ""}`;
    }
    case "heartbeatResponse": {
      const promise = message.leaseDurationMs > 0 ? `, lease promise ${message.leaseDurationMs} ms` : "";
      return `heartbeatResponse ${message.round}${promise}${sessionSuffix(message.session)}`;
    }
    case "preVote":
    case "vote": {
      const lastEntry = formatPosition({ epoch: message.lastEpoch, index: message.lastIndex });
      return `${message.type}, last entry ${lastEntry}${message.transfer ? " (leadership transfer)" : ""}`;
    }
    case "preVoteResponse":
      return `preVoteResponse for ${message.proposedEpoch}: ${message.granted ? "granted" : "rejected"}`;
    case "voteResponse":
      return `voteResponse: ${message.granted ? "granted" : "rejected"}`;
    case "timeoutNow":
      return "timeoutNow";
    case "readRequest":
      return "readRequest";
    case "readResponse":
      return `readResponse: ${message.ok ? `index ${message.index}` : "rejected"}`;
  }
}
