/** What an operator on call sees through the library and the CLI, on a member. */
import { onMember, testFrontEnds } from "./front-ends.ts";

testFrontEnds(onMember);
