# Reads a file of `quorate backup`, and prints each reason against moving the given task types to another store.
# It changes nothing. See docs/operations/moving.md in the quorate package.
#
#   jq -nr -f check.jq BACKUP --args TYPE...

def refuse($problem): "\($problem)\nUsage: jq -nr -f check.jq BACKUP --args TYPE...\n" | halt_error(2);

def moves: IN($ARGS.positional[]);

# The types of the parent, children and dependencies that a key of a task or a group names.
def related($path):
  if $path | test("^(t|n|g/j|e|groups)/|^steps/[^/]+/s/") | not then empty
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
