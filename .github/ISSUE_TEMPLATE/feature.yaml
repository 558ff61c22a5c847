name: Feature
description: Something that Chancery should be able to do
labels: [enhancement]
body:
- type: textarea
  id: need
  attributes:
    label: What do you want to do, and what stops you?
  validations:
    required: true
- type: textarea
  id: proposal
  attributes:
    label: How should it work?
    description: An object or a command as you would write it. If another gateway does this well, name it.
