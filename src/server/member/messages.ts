/**
 * Helpers for services: encoding and decoding of generated protobuf messages, and handlers built on them. The generated
 * codecs are meant for infrequent calls.
 */
import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Call, Method, Respond } from "./grpc-listener.ts";

/** @throws QuorateError if the bytes are not a valid message of this type */
export function decodeMessage<D extends DescMessage>(schema: D, bytes: Uint8Array): MessageShape<D> {
  try {
    return fromBinary(schema, bytes);
  } catch (error) {
    const message = `the request is not a valid ${schema.typeName}: ${isError(error) ? error.message : String(error)}`;
    throw new QuorateError("MALFORMED_REQUEST", GrpcStatus.invalidArgument, message, { cause: error });
  }
}

export function encodeMessage<D extends DescMessage>(schema: D, content: MessageInitShape<D>): Uint8Array {
  return toBinary(schema, create(schema, content));
}

/** Converts a thrown value to the error that is sent to the client. */
export function errorFor(thrown: unknown): QuorateError {
  if (thrown instanceof QuorateError) return thrown;
  const text = isError(thrown) ? thrown.message : String(thrown);
  return new QuorateError("INTERNAL", GrpcStatus.internal, `internal error: ${text}`, { cause: thrown });
}

const NO_BYTES = new Uint8Array(0);

/** Responds with the result of `run`, or with the error that it throws. */
export function respondWith(respond: Respond, run: () => Uint8Array): void {
  let response: Uint8Array;
  try {
    response = run();
  } catch (error) {
    respond(errorFor(error), NO_BYTES);
    return;
  }
  respond(null, response);
}

/**
 * Like `respondWith`, for responses that may be large: `run` waits in the fair queue, and is skipped if the call is
 * cancelled by then.
 */
export function respondWhenScheduled(call: Call, respond: Respond, run: () => Uint8Array): void {
  call.scheduleWork(() => {
    if (call.cancelled) refuse(respond, etcdErrors.requestCanceled());
    else respondWith(respond, run);
  });
}

/** Responds with an error. */
export function refuse(respond: Respond, error: unknown): void {
  respond(errorFor(error), NO_BYTES);
}

/** Builds a unary method from a handler that takes and returns generated protobuf messages. */
export function unaryMethod<I extends DescMessage, O extends DescMessage>(
  path: string,
  input: I,
  output: O,
  handle: (request: MessageShape<I>, call: Call) => MessageInitShape<O> | Promise<MessageInitShape<O>>,
): Method {
  const run = async (bytes: Uint8Array, call: Call): Promise<Uint8Array> => {
    return encodeMessage(output, await handle(decodeMessage(input, bytes), call));
  };
  return {
    kind: "unary",
    path,
    handle(bytes, call, respond) {
      run(bytes, call).then(
        (response) => respond(null, response),
        (error: unknown) => refuse(respond, error),
      );
    },
  };
}
