/**
 * Moves a store's calls to the leader, which saves two network hops per write. This is only an optimization: calls never
 * wait for it, and only the configured endpoints are considered.
 */
import type { Clock } from "../../../environment.ts";
import type { Members } from "./members.ts";
import type { ClusterVerifier } from "./verify-cluster.ts";

/** The minimum time between searches for the leader, which limits their cost during a series of elections. */
const SURVEY_INTERVAL_MS = 1_000;

export class LeaderRouting {
  readonly #members: Members;
  readonly #verifier: ClusterVerifier;
  readonly #clock: Clock;
  #routedTerm = 0;
  #nextSurveyAt = Number.NEGATIVE_INFINITY;

  constructor(members: Members, verifier: ClusterVerifier, clock: Clock) {
    this.#members = members;
    this.#verifier = verifier;
    this.#clock = clock;
  }

  /**
   * Looks for the leader in the background and moves calls to it, at most once per term and once per
   * `SURVEY_INTERVAL_MS`. Does nothing if there is only one member address.
   */
  route(term: number): void {
    if (term === this.#routedTerm || this.#members.size < 2 || this.#clock.now() < this.#nextSurveyAt) return;
    this.#routedTerm = term;
    this.#nextSurveyAt = this.#clock.now() + SURVEY_INTERVAL_MS;
    void this.#verifier.findLeader(term).then((address) => {
      if (address !== null && term === this.#routedTerm) this.#members.prefer(address);
    });
  }
}
