/** Reports a violated property, with its name and the evidence (members, epochs, indexes). */
export class SafetyViolation extends Error {
  override readonly name = "SafetyViolation";
  readonly property: string;
  readonly facts: Readonly<Record<string, unknown>>;

  constructor(property: string, description: string, facts: Readonly<Record<string, unknown>>) {
    super(`${property}: ${description}`);
    this.property = property;
    this.facts = facts;
  }
}
