# A tag such as v1.2.3 publishes the files of `make release`, the image and the chart. CONTRIBUTING.md says where they go.
# Nothing is published until the tests have passed, and each wheel, image and Debian package has carried messages
# through a kill -9 on its own architecture (deploy/kill_check.py). The jobs that publish build nothing, so they ship
# what has run.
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
  test:
    uses: ./.github/workflows/test.yml

  source:
    runs-on: ubuntu-24.04
    outputs:
      version: ${{ steps.names.outputs.version }}
      is_final: ${{ steps.names.outputs.is_final }}
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0 # `make release` looks for the last commit of the product
          persist-credentials: false
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.15"
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
          package-manager-cache: false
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
      - run: make release ARGS="source constraints site"
      - uses: azure/setup-helm@9bc31f4ebc9c6b171d7bfbaa5d006ae7abdb4310 # v5.0.1
      - name: Package the chart, with the published image as its default
        env:
          IMAGE: ${{ steps.names.outputs.image }}
          VERSION: ${{ steps.names.outputs.version }}
        run: |
          sed -i "s|^  repository: warren\$|  repository: $IMAGE|" deploy/helm/warren/values.yaml
          helm package deploy/helm/warren --destination dist
          helm template check dist/warren-*.tgz | grep -F "image: \"$IMAGE:$VERSION\""
      - uses: anchore/sbom-action/download-syft@e22c389904149dbc22b58101806040fa8d37a610 # v0.24.0
      - run: .venv/bin/python deploy/release.py sbom # `make release` would refuse the changed chart
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: files-source
          path: dist/warren*
          if-no-files-found: error

  build:
    needs: source
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0 # `make release` looks for the last commit of the product
          persist-credentials: false
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.15"
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: files-source
          path: dist
      - uses: anchore/sbom-action/download-syft@e22c389904149dbc22b58101806040fa8d37a610 # v0.24.0
      - name: Build the wheel, the images and the Debian package, and carry messages through a kill -9 with each
        env:
          BUILD_ARGS: --provenance=false --label org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}
        run: make page release ARGS="wheels images deb sbom"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: files-${{ matrix.arch }}
          path: |
            dist/warren_broker-*-cp3*
            dist/warren-*-image*
            dist/warren_*_${{ matrix.arch }}.*
          if-no-files-found: error

  images:
    needs: [test, source, build]
    strategy:
      matrix:
        arch: [amd64, arm64]
        variant: ["", -root]
    runs-on: ubuntu-24.04
    permissions:
      packages: write
      id-token: write # to sign the attestation
      attestations: write
    env:
      IMAGE: ${{ needs.source.outputs.image }}
      TAG: ${{ needs.source.outputs.version }}${{ matrix.variant }}
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: files-${{ matrix.arch }}
          path: dist
      - uses: anchore/sbom-action/download-syft@e22c389904149dbc22b58101806040fa8d37a610 # v0.24.0
      - env:
          TOKEN: ${{ github.token }}
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - name: Push the image that has run, and list what the registry has under its digest
        id: push
        run: |
          docker load --input dist/warren-*-image*.tar.gz
          docker tag "warren:$TAG" "$IMAGE:$TAG-$ARCH"
          digest=$(docker push "$IMAGE:$TAG-$ARCH" | grep -oP 'digest: \Ksha256:\w+')
          syft scan "registry:$IMAGE@$digest" --platform "linux/$ARCH" --select-catalogers -file,+conda-meta-cataloger \
            --source-name "$IMAGE" --source-version "$digest" --output "cyclonedx-json=warren-$TAG-$ARCH.cdx.json"
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.push.outputs.digest }}
          sbom-path: warren-${{ env.TAG }}-${{ matrix.arch }}.cdx.json
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: files-pushed-${{ matrix.arch }}${{ matrix.variant }}
          path: warren-*.cdx.json
          if-no-files-found: error

  tags:
    needs: [source, images]
    strategy:
      matrix:
        variant: ["", -root]
    runs-on: ubuntu-24.04
    permissions:
      packages: write
      id-token: write # to sign the attestation
      attestations: write
    env:
      IMAGE: ${{ needs.source.outputs.image }}
      TAG: ${{ needs.source.outputs.version }}${{ matrix.variant }}
      LATEST: ${{ needs.source.outputs.is_final == 'true' && format('latest{0}', matrix.variant) || '' }}
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: files-pushed-*
          merge-multiple: true
      - env:
          TOKEN: ${{ github.token }}
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - name: Join the digests that the bills of materials name under one tag
        id: join
        run: |
          amd64=$(jq -er .metadata.component.version "warren-$TAG-amd64.cdx.json")
          arm64=$(jq -er .metadata.component.version "warren-$TAG-arm64.cdx.json")
          for tag in "$TAG" ${LATEST:+"$LATEST"}; do
            docker manifest create "$IMAGE:$tag" "$IMAGE@$amd64" "$IMAGE@$arm64"
            digest=$(docker manifest push "$IMAGE:$tag" | grep -xP 'sha256:\w+')
          done
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.join.outputs.digest }}

  release:
    needs: [source, tags]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      id-token: write # to sign the attestation
      attestations: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: files-*
          merge-multiple: true
          path: dist
      - run: sha256sum warren* >SHA256SUMS
        working-directory: dist
      - uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: dist/*
      - uses: azure/setup-helm@9bc31f4ebc9c6b171d7bfbaa5d006ae7abdb4310 # v5.0.1
      - name: Push the chart
        env:
          IMAGE: ${{ needs.source.outputs.image }}
          TOKEN: ${{ github.token }}
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push dist/warren-*.tgz "oci://${IMAGE%/*}/charts"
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
      contents: read
      id-token: write # for trusted publishing
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.15"
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: files-*
          merge-multiple: true
          path: dist
      - name: Install only uv, as it is locked
        run: |
          sed -n '/^uv==/,/[^\\]$/p' requirements.lock >uv.txt
          python3 -m venv .venv
          .venv/bin/pip install --only-binary=:all: --require-hashes -r uv.txt
      - run: .venv/bin/uv publish --trusted-publishing always dist/*.whl dist/warren_broker-*.tar.gz
