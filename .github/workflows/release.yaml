# Publishes what make release builds. The repository's variable REGISTRY says where the image and the chart go, such as
# registry.example.com/chancery-dev. CONTRIBUTING.md has the steps.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: write # the release
      packages: write # the image and the chart, if the registry is GitHub's
      id-token: write # signing without a key
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
    - uses: actions/checkout@v4
      with:
        persist-credentials: false
    - uses: actions/setup-go@v5
      with:
        go-version: 1.26.8 # exact, because the digests depend on it
        cache: false
    - uses: actions/setup-python@v5
      with:
        python-version: "3.11"
    - uses: mamba-org/setup-micromamba@v2
    - name: Check the tag and the settings
      run: |
        : "${REGISTRY:?set the variable REGISTRY of the repository}"
        VERSION=$(make --silent version)
        [[ $GITHUB_REF_NAME == "v$VERSION" ]] || { echo "the tag is $GITHUB_REF_NAME, but the chart's version is $VERSION"; exit 1; }
        echo "VERSION=$VERSION" >>"$GITHUB_ENV"
        echo "$PWD/.cache/conda/bin" >>"$GITHUB_PATH"
    - name: Allow user namespaces, in which the tests run whole clusters
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - run: make test-release
    - name: Log in to the registry
      env:
        USERNAME: ${{ vars.REGISTRY_USERNAME || github.actor }}
        PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
      run: docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
    - name: Publish and sign the image and the chart
      shell: bash # with pipefail
      run: |
        image=$(make --silent push IMAGE="$REGISTRY/chancery")
        cosign sign --yes "$image"
        chart=$("$(tools/helm.sh)" push "dist/chancery-$VERSION.tgz" "oci://$REGISTRY/charts" 2>&1 | tee /dev/stderr | sed -n 's/^Digest: //p')
        cosign sign --yes "$REGISTRY/charts/chancery@$chart"
    - name: Sign the checksums and publish the files
      env:
        GH_TOKEN: ${{ github.token }}
      run: |
        cosign sign-blob --yes --bundle dist/checksums.txt.sigstore.json dist/checksums.txt
        awk -v version="$VERSION" '/^## / { inside = ($2 == version); next } inside' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
        gh release create "$GITHUB_REF_NAME" --verify-tag --title "Chancery $VERSION" --notes-file "$RUNNER_TEMP/notes.md" dist/*.*
