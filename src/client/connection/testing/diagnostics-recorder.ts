import type { DiagnosticMessages, Diagnostics } from "../diagnostics.ts";
import { nodeDiagnostics } from "../node-diagnostics.ts";

type Name = keyof DiagnosticMessages;

export interface RecordedMessage<N extends Name = Name> {
  readonly name: N;
  readonly message: DiagnosticMessages[N];
}

/** Somebody who listens to all channels but some, and writes down what is told. */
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

  /** What was told on one channel. */
  on<N extends Name>(name: N): DiagnosticMessages[N][] {
    return this.messages
      .filter((entry): entry is RecordedMessage<N> => entry.name === name)
      .map(({ message }) => message);
  }

  get names(): Name[] {
    return this.messages.map(({ name }) => name);
  }
}
