# Which local program stands for which image. ${BIN} is the folder of binaries; any other ${NAME} comes from the
# environment. The first match wins; patterns see the image name without registry host, tag and digest.
images:
  # The build that tests of upgrades start from.
  - match: chancery-testbed/previous
    entrypoint: ["${CHANCERY_PREVIOUS}"]
    commands:
      chancery: ["${CHANCERY_PREVIOUS}"]
  # The Envoy that they upgrade to.
  - match: chancery-testbed/next-envoy
    entrypoint: ["${ENVOY_NEXT}"]
    commands:
      envoy: ["${ENVOY_NEXT}"]
  - match: chancery
    entrypoint: ["${CHANCERY_BIN}"]
    commands:
      chancery: ["${CHANCERY_BIN}"]
  - match: "*/chancery"
    entrypoint: ["${CHANCERY_BIN}"]
    commands:
      chancery: ["${CHANCERY_BIN}"]
  - match: envoy
    entrypoint: ["${ENVOY}"]
    commands:
      envoy: ["${ENVOY}"]
  - match: envoyproxy/envoy*
    entrypoint: ["${ENVOY}"]
    commands:
      envoy: ["${ENVOY}"]
  # The backend of tests: it says which pod answered.
  - match: chancery-testbed/echo
    entrypoint: ["${BIN}/echo"]
  # What the examples run.
  - match: traefik/whoami
    entrypoint: ["${BIN}/echo"]
  # Handy in hand-written tests, with a command of one's own.
  - match: chancery-testbed/shell
    entrypoint: ["/bin/sh"]
  - match: chancery-testbed/kubectl
    entrypoint: ["${BIN}/kubectl"]
