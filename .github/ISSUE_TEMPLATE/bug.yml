name: Bug report
description: Quorate does not behave as its manual says.
body:
  - type: markdown
    attributes:
      value: Report a vulnerability privately, as SECURITY.md describes. Remove passwords, tokens and private keys from what you paste here.
  - type: input
    id: version
    attributes:
      label: Quorate version
      description: The output of `npx quorate --version`. List each version if clients, workers or members differ.
    validations:
      required: true
  - type: input
    id: backend
    attributes:
      label: Backend
      description: Embedded, a Quorate cluster, etcd, PostgreSQL or another, with its version and any pooler or proxy.
      placeholder: PostgreSQL 17 behind PgBouncer
    validations:
      required: true
  - type: input
    id: platform
    attributes:
      label: Runtime and operating system
      placeholder: Node 26 on Debian 12
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the steps or a small program that reproduces it, and any error or warning with its code.
    validations:
      required: true
