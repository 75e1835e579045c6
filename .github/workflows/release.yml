# A tag such as v1.2.3 publishes the files of `make release`, the image and the chart. CONTRIBUTING.md says where they go.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash # with pipefail

jobs:
  source:
    runs-on: ubuntu-24.04
    outputs:
      version: ${{ steps.names.outputs.version }}
      is_final: ${{ steps.names.outputs.is_final }}
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@v5
      - name: Check that the tag is the version of the program
        id: names
        run: |
          version=$(python3 -c 'import node; print(node.__version__)')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but node.__version__ is $version"
            exit 1
          fi
          is_final=false
          if [[ $version =~ ^[0-9.]+$ ]]; then is_final=true; fi
          {
            echo "version=$version"
            echo "is_final=$is_final"
            echo "image=ghcr.io/${GITHUB_REPOSITORY,,}"
          } >>"$GITHUB_OUTPUT"
      - run: make release ARGS="source site"
      - uses: actions/upload-artifact@v4
        with:
          name: python-source
          path: dist/warren_broker-*.tar.gz
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        with:
          name: site
          path: dist/warren-*-site.tar.gz
          if-no-files-found: error

  wheels:
    needs: source
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - run: make release ARGS="source wheels"
      - uses: actions/upload-artifact@v4
        with:
          name: python-${{ matrix.runner }}
          path: dist/*.whl
          if-no-files-found: error

  image:
    needs: [source, wheels] # nothing is published if a wheel fails
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
      - run: make page
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: docker/build-push-action@v6
        with:
          context: .
          file: deploy/docker/Dockerfile
          platforms: linux/amd64,linux/arm64
          push: true
          labels: org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}
          tags: |
            ${{ needs.source.outputs.image }}:${{ needs.source.outputs.version }}
            ${{ needs.source.outputs.is_final == 'true' && format('{0}:latest', needs.source.outputs.image) || '' }}
      - uses: docker/build-push-action@v6
        with:
          context: .
          file: deploy/docker/Dockerfile
          target: root
          platforms: linux/amd64,linux/arm64
          push: true
          labels: org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}
          tags: |
            ${{ needs.source.outputs.image }}:${{ needs.source.outputs.version }}-root
            ${{ needs.source.outputs.is_final == 'true' && format('{0}:latest-root', needs.source.outputs.image) || '' }}

  chart:
    needs: [source, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    env:
      IMAGE: ${{ needs.source.outputs.image }}
      VERSION: ${{ needs.source.outputs.version }}
    steps:
      - uses: actions/checkout@v5
      - uses: azure/setup-helm@v4
      - name: Package the chart, with the published image as its default
        run: |
          sed -i "s|^  repository: warren\$|  repository: $IMAGE|" deploy/helm/warren/values.yaml
          helm package deploy/helm/warren --destination dist
          helm template check dist/warren-*.tgz | grep -F "image: \"$IMAGE:$VERSION\""
      - name: Push it
        env:
          TOKEN: ${{ github.token }}
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push dist/warren-*.tgz "oci://${IMAGE%/*}/charts"
      - uses: actions/upload-artifact@v4
        with:
          name: chart
          path: dist/warren-*.tgz
          if-no-files-found: error

  release:
    needs: [source, chart]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: "{python-*,chart,site}"
          merge-multiple: true
          path: dist
      - uses: anchore/sbom-action/download-syft@v0
      - run: make release ARGS="constraints images sbom checksums"
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          IS_PRERELEASE: ${{ needs.source.outputs.is_final != 'true' }}
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --prerelease="$IS_PRERELEASE" \
            --notes "[Changes]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)"

  pypi:
    needs: release
    if: vars.PUBLISH_TO_PYPI == 'true'
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: python-*
          merge-multiple: true
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1
