# A tag vX.Y.Z publishes the image and the files of make dist, after the tests have passed.
# A tag with a suffix, such as v0.2.0-rc.1, is a pre-release.
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]
permissions: {}
jobs:
  version:
    runs-on: ubuntu-24.04
    permissions:
      contents: read
    env:
      VERSION: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: The tree is prepared for this repository and tag
        run: packaging/check-tag.sh "$GITHUB_REPOSITORY" "$VERSION"
  test:
    needs: version
    uses: ./.github/workflows/soak.yml
    with:
      # The other targets need a quiet machine, and would stop a release by chance. The kernel of a stable Debian keeps a new Linux
      # from stopping it.
      targets: '["test-all LACKING_KERNEL=debian:trixie", "test-chart", "test-chart-helm3", "dist"]'
    permissions:
      contents: read
  release:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write # the release and its files
      packages: write # image and chart
      id-token: write # the signature's certificate
    env:
      VERSION: ${{ github.ref_name }}
      GH_TOKEN: ${{ github.token }}
      # go run builds cosign, so this version must not need a newer Go than go-version below.
      COSIGN: github.com/sigstore/cosign/v3/cmd/cosign@v3.1.7
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          # go.mod names the oldest release of Go that works, not the one with all fixes.
          go-version: 1.27.x
          check-latest: true
      - name: Log in to the registry
        run: |
          echo "$GH_TOKEN" | docker login ghcr.io -u "$GITHUB_ACTOR" --password-stdin
          echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_ENV"
      - name: Image with SBOM and provenance
        run: |
          docker buildx create --use
          make image IMAGE="$REGISTRY:$VERSION" \
            IMAGE_ARGS="--platform linux/amd64,linux/arm64 --push --sbom=true --provenance=mode=max --metadata-file image.json"
          echo "IMAGE=$REGISTRY:$VERSION@$(jq -r '."containerimage.digest"' image.json)" >> "$GITHUB_ENV"
      - name: Signature of the image
        run: go run "$COSIGN" sign --yes "$IMAGE"
      - name: Files of the release
        run: make dist DIST_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$VERSION"
      - name: Signature of the files
        run: go run "$COSIGN" sign-blob --yes --bundle dist/checksums.txt.bundle dist/checksums.txt
      - name: Chart
        run: bin/helm push dist/fairlead-*.tgz "oci://${REGISTRY%/*}/charts"
      # New packages are private, and a workflow cannot change that.
      - name: Everybody can pull the image and the chart
        if: ${{ !github.event.repository.private }}
        run: |
          host=${REGISTRY%%/*} image=${REGISTRY#*/} status=0
          for package in "$image" "${image%/*}/charts/fairlead"; do
            token=$(curl -s "https://$host/token?scope=repository:$package:pull" | jq -r .token)
            curl -fs -o /dev/null -H "Authorization: Bearer $token" "https://$host/v2/$package/tags/list" && continue
            echo "::error::$host/$package is private: make it public in the package's settings, and run this job again"
            status=1
          done
          exit "$status"
      - name: Release
        env:
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          packaging/notes.sh "$VERSION" >"$RUNNER_TEMP/notes.md"
          gh release create "$VERSION" --repo "$GITHUB_REPOSITORY" --verify-tag --notes-file "$RUNNER_TEMP/notes.md" \
            --prerelease="$PRERELEASE" dist/*
