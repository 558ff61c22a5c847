# For ko and skaffold, which fetch the base from a registry. make image needs none: tools/release has
# a base of its own.
defaultBaseImage: alpine:3.22
defaultPlatforms: [linux/amd64, linux/arm64]
defaultLdflags: [-s, -w]
defaultFlags: [-tags=grpcnotrace]
