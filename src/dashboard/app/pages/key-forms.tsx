/** The forms that create and edit a key. They store their text as it is, unless the user asks for escapes. */
import type { ReactNode } from "react";
import type { Input, Output } from "../../server/protocol.ts";
import type { KeyVersion } from "../../server/routes/keys.ts";
import {
  Action,
  Checkbox,
  Code,
  draftOf,
  FormCard,
  Notice,
  navigate,
  post,
  useDraft,
  useLive,
  useMayWrite,
} from "../components/index.ts";
import { ESCAPES, escapedName, typedName } from "./key-names.ts";

type Value = Pick<KeyVersion, "value" | "escaped">;

const ALREADY_STORED = "The key already has this value.";
const NOT_WRITABLE = "Your role may not write this key.";

async function save(input: Input<"putKey">, onSaved: () => void): Promise<Output<"putKey">> {
  const result = await post("putKey", input);
  onSaved();
  return result;
}

function ValueFields({
  draft,
  autoFocus = false,
  onChange,
}: {
  draft: Value;
  autoFocus?: boolean;
  onChange: (draft: Value) => void;
}): ReactNode {
  return (
    <>
      <label>
        Value
        <textarea
          rows={8}
          autoFocus={autoFocus}
          spellCheck={false}
          value={draft.value}
          onChange={({ target }) => onChange({ ...draft, value: target.value })}
        />
      </label>
      <Checkbox
        label={`The content has escapes: ${ESCAPES}`}
        checked={draft.escaped}
        onChange={(escaped) => onChange({ ...draft, escaped })}
      />
    </>
  );
}

export function NewKeyForm({ prefix }: { prefix: string }): ReactNode {
  const start = typedName(prefix) ?? prefix;
  const [form, setForm, discard] = useDraft(
    `new key ${prefix}`,
    () => ({ name: start, hasEscapes: typedName(prefix) === undefined, value: "", escaped: false }),
    ({ name, value }) => value !== "" || !start.startsWith(name),
  );
  const { name, hasEscapes, ...draft } = form;
  const key = hasEscapes ? name : escapedName(name);
  const [mayCreate, mayComplete] = [useMayWrite("keys", { key }), useMayWrite("keys", { prefix: key })];
  const leave = (params: Record<string, string>): void => {
    discard();
    navigate("keys", params);
  };
  return (
    <FormCard title="Name and content">
      <label>
        Key
        <input
          className="mono"
          autoFocus
          spellCheck={false}
          value={name}
          onChange={({ target }) => setForm({ ...form, name: target.value })}
        />
      </label>
      {!mayComplete && <Notice tone="warn">{NOT_WRITABLE}</Notice>}
      <Checkbox
        label="The name has escapes"
        checked={hasEscapes}
        onChange={(checked) => setForm({ ...form, hasEscapes: checked })}
      />
      <ValueFields draft={draft} onChange={(value) => setForm({ ...form, ...value })} />
      <div className="row">
        <Action
          label="Create"
          submits
          disabled={name === "" || !mayCreate}
          whyDisabled={name === "" ? "Enter a key." : NOT_WRITABLE}
          run={() => save({ key, ...draft, revision: 0 }, () => leave({ key }))}
          done={({ duplicate }) => (duplicate ? ALREADY_STORED : "Key created")}
        />
        <button type="button" onClick={() => leave({ prefix })}>
          Cancel
        </button>
      </div>
    </FormCard>
  );
}

/** Says what a save does differently from one at the start of the edit, because it keeps the key's current lease. */
function leaseWarning({ lease }: KeyVersion, latest: KeyVersion | null): string | undefined {
  if (lease === (latest?.lease ?? null)) return undefined;
  if (latest === null) return "The key had a lease, and is gone. Saving creates a permanent key without a lease.";
  if (latest.lease === null) return "The key no longer has a lease. Saving keeps it as a permanent key.";
  return `The key is now attached to the lease ${latest.lease}. Your value is deleted when that lease expires.`;
}

interface Edit extends Value {
  /** The version at the start of the edit. */
  readonly original: KeyVersion;
  /** The revision that a save replaces. */
  readonly revision: number;
}

/** Returns the version on which an unsaved edit of the key began. */
export function editedVersion(name: string): KeyVersion | undefined {
  return draftOf<Edit>(`key ${name}`)?.original;
}

export function KeyEditor({
  name,
  original,
  onClose,
}: {
  name: string;
  original: KeyVersion;
  onClose: () => void;
}): ReactNode {
  const [edit, setEdit, discard] = useDraft<Edit>(
    `key ${name}`,
    () => ({ value: original.value, escaped: original.escaped, revision: original.revision, original }),
    ({ value }) => value !== original.value,
  );
  const { original: _, revision, ...draft } = edit;
  const close = (): void => {
    discard();
    onClose();
  };
  // The page below may show an old revision.
  const { data: latest = original } = useLive("getKey", { key: name, revision: 0 });
  const latestRevision = latest?.revision ?? 0;
  const warning = leaseWarning(original, latest);
  return (
    <FormCard title={revision === 0 ? "Creating the key again" : `Editing revision ${revision}`}>
      {latestRevision !== revision && (
        <Notice tone="warn">
          The key changed after you started editing.{" "}
          {latest === null ? "It was deleted." : `Compare your draft with its value at revision ${latest.revision}:`}
          {latest && <Code>{latest.value}</Code>}{" "}
          <button type="button" onClick={() => setEdit({ ...edit, revision: latestRevision })}>
            Keep my draft
          </button>
        </Notice>
      )}
      {warning && <Notice tone="warn">{warning}</Notice>}
      <ValueFields draft={draft} autoFocus onChange={(value) => setEdit({ ...edit, ...value })} />
      <div className="row">
        <Action
          label="Save"
          submits
          confirm={latestRevision === revision ? warning : undefined}
          run={() => save({ key: name, ...draft, revision }, close)}
          done={({ duplicate }) => (duplicate ? ALREADY_STORED : "Key saved")}
        />
        <button type="button" onClick={close}>
          Cancel
        </button>
      </div>
    </FormCard>
  );
}
