name: Bug report
description: Report wrong behaviour. For a vulnerability, follow SECURITY.md instead.
labels: [bug]
body:
  - type: textarea
    attributes:
      label: What happened, and what did you expect?
      description: If data is missing or wrong, say so first, and keep copies of the nodes' data directories.
    validations:
      required: true
  - type: textarea
    attributes:
      label: How can we reproduce it?
      description: Give the commands or a small program. For a failed fault test or simulation, give its seed.
  - type: textarea
    attributes:
      label: Versions and setup
      description: The output of `manykv version`, your client library, the number of nodes, and where they run.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Status and logs
      description: The output of `manykv status`, and the nodes' logs from that time. Remove anything confidential.
      render: text
