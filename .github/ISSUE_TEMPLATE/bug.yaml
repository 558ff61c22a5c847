name: Bug
description: Chancery does something other than the documentation says
labels: [bug]
body:
- type: markdown
  attributes:
    value: |
      Do not report a vulnerability here: see SECURITY.md. Remove keys, tokens and private hostnames from what you paste.
- type: textarea
  id: what
  attributes:
    label: What happened, and what did you expect?
  validations:
    required: true
- type: textarea
  id: steps
  attributes:
    label: How can it be reproduced?
    description: The commands, and the smallest set of objects that shows it.
  validations:
    required: true
- type: textarea
  id: versions
  attributes:
    label: Versions
    description: The output of `chancery version`, the commit if you built it, and the versions of Kubernetes and Envoy.
    render: text
  validations:
    required: true
- type: textarea
  id: state
  attributes:
    label: State and logs
    description: The output of `chancery status` and `chancery get findings`. For a request that goes astray, `chancery explain URL`.
    render: text
