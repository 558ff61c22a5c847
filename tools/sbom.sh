#!/usr/bin/env bash
# Writes a CycloneDX SBOM of the archive $1, whose version is $3, to $2. It leaves out the serial number and the time,
# which are optional and would differ from run to run.
set -euo pipefail

export SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none
syft scan "file:$1" --quiet --override-default-catalogers go-module-binary-cataloger \
	--source-name "$(basename "$1")" --source-version "$3" --output cyclonedx-json |
	sed -E 's/"serialNumber":"[^"]*",//; s/"timestamp":"[^"]*",//' >"$2"
