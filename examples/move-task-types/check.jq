# Reads a file of `quorate backup`, and prints each reason against moving the given task types to another store.
# It changes nothing. See docs/operations/moving.md in the quorate package.
#
#   jq -nr -f check.jq BACKUP --args TYPE...

def refuse($problem): "\($problem)\nUsage: jq -nr -f check.jq BACKUP --args TYPE...\n" | halt_error(2);

# The deliveries of tx.send and the relays of tx.submit move with their type.
def moves: any(., sub("/tx\\.(send|submit)$"; ""); IN($ARGS.positional[]));

# Decodes percent-encoded UTF-8.
def unescaped: gsub("(?<run>(%[0-9A-F]{2})+)"; .run
  | reduce (scan("[0-9A-F]{2}") | explode | map(. - if . > 57 then 55 else 48 end) | .[0] * 16 + .[1]) as $byte ([];
      if $byte < 128 then . + [$byte]
      elif $byte < 192 then .[-1] |= . * 64 + $byte - 128
      else . + [$byte % if $byte < 224 then 32 elif $byte < 240 then 16 else 8 end] end)
  | implode);

# The types of the parent, children, dependencies and followers that a key of a type, a task or a group names.
def related($path):
  if $path == "o/settings" then .value | @base64d | fromjson | .["whenEnded.failed", "whenEnded.cancelled"] | strings | unescaped
  elif $path | test("^(t|n|g/j|e|groups)/|^steps/[^/]+/s/") | not then empty
  else .value | @base64d | split("\n")[0] // "{}" | fromjson
    | if type == "array" then .[] else (., .history) | (.parent, .child, .after[]?) end
    | .type? // empty
  end;

if $ARGS.positional == [] then refuse("no task type is given: name the types after --args") else . end
| [try (input | select(.quorate == "backup") | .revision) catch empty] as [$revision]
| if $revision == null then refuse("the input is not a backup: give a file that quorate backup has saved") else . end
| reduce (inputs | select(.key) | . as $saved | .key | @base64d
  | if test("^txn/(branch|outbox)/") then "a transaction is unfinished: see quorate txn list"
    else capture("^task/(?<name>.+?)//(?<path>.*)") as {$name, $path}
      | ($saved | related($path) | select(moves != ($name | moves))
          | [$name, .] | sort | "\(.[0]) and \(.[1]) have related tasks: move both or neither"),
        (select($name | moves) | [$name],
          (select($path | startswith("worker/")) | "\($name) has a worker: stop it"),
          (select($saved.createRevision > $revision) | "\($name) has rows in the inbox: let a worker take them"))
    end
) as $found (
  # $found is either a problem, or an array with the name of a type that moves and is in the store.
  $ARGS.positional | map({(.): "\(.) is not in the store: check its name"}) | add | {missing: ., problems: {}};
  if $found | type == "array" then del(.missing[$found[0]]) else .problems[$found] = true end
)
| .missing[], (.problems | keys[])
