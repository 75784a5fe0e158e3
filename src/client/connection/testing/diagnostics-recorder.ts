import type { DiagnosticMessages, Diagnostics } from "../diagnostics.ts";
import { nodeDiagnostics } from "../node-diagnostics.ts";

type Name = keyof DiagnosticMessages;

export interface RecordedMessage<N extends Name = Name> {
  readonly name: N;
  readonly message: DiagnosticMessages[N];
}

/**
 * Records the messages published to the diagnostics channels. Channels in `excluded` report that they have no
 * subscribers.
 */
export class DiagnosticsRecorder {
  readonly messages: RecordedMessage[] = [];
  readonly diagnostics: Diagnostics;

  constructor(...excluded: readonly Name[]) {
    const names = Object.keys(nodeDiagnostics) as Name[];
    const entries = names.map((name) => [
      name,
      {
        hasSubscribers: !excluded.includes(name),
        publish: (message: DiagnosticMessages[Name]) => void this.messages.push({ name, message }),
      },
    ]);
    this.diagnostics = Object.fromEntries(entries) as Diagnostics;
  }

  /** Returns the messages that were published to one channel. */
  on<N extends Name>(name: N): DiagnosticMessages[N][] {
    return this.messages
      .filter((entry): entry is RecordedMessage<N> => entry.name === name)
      .map(({ message }) => message);
  }

  get names(): Name[] {
    return this.messages.map(({ name }) => name);
  }
}
