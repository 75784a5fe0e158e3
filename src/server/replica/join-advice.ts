/**
 * The steps that add a member, for messages to put after "run". They add a learner, because a new voter counts toward the
 * quorum before it has started, which stops a single-member cluster.
 *
 * @param start how to start the new member, such as "start it with a new data directory"
 */
export function joinAdvice(
  start: string,
  member?: { readonly name: string; readonly peerUrls: readonly string[] },
): string {
  const target =
    member === undefined ? "NAME --peer-urls=URL" : `${member.name} --peer-urls=${member.peerUrls.join(",")}`;
  return `quorate member add ${target} --learner, ${start}, and run quorate member promote ID once it has caught up`;
}
