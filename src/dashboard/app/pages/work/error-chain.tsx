import type { ReactNode } from "react";
import type { TaskError } from "../../../../index.ts";
import { Badge, Code } from "../../components/index.ts";

export function ErrorChain({
  error: { name, message, stack = "", code, cause, errors = [] },
  label,
}: {
  error: TaskError;
  label?: string;
}): ReactNode {
  // The stack does not contain the message if the message was changed after the error was created.
  const text = stack !== "" && stack.includes(message) ? stack : `${name}: ${message}\n${stack}`;
  return (
    <div className="error-chain">
      {(label || code) && (
        <div className="row">
          {label && <strong>{label}</strong>}
          {code && <Badge tone="bad">{code}</Badge>}
        </div>
      )}
      <Code>{text}</Code>
      {[...errors.entries()].map(([index, inner]) => (
        <ErrorChain key={index} error={inner} label={`Error ${index + 1}`} />
      ))}
      {cause && <ErrorChain error={cause} label="Caused by" />}
    </div>
  );
}
