# What users install. The Makefile includes this file, so run its targets in the root of the repository.

# The image of controllers and speakers, by docker buildx or podman. For other architectures, and to push the image:
# make image IMAGE=REGISTRY/fairlead:TAG IMAGE_ARGS="--platform linux/amd64,linux/arm64 --push"
default_image := registry.invalid/fairlead
IMAGE ?= $(default_image):$(VERSION)
IMAGE_ARGS ?=
# podman 4.3 does not set BUILDPLATFORM for FROM, and would run the build stages in emulation.
podman_build = podman build --build-arg VERSION=$(VERSION) --build-arg BUILDPLATFORM=linux/$$(podman info --format '{{.Host.Arch}}') \
  $(filter-out --push --load,$(IMAGE_ARGS))
ifeq ($(findstring --platform,$(IMAGE_ARGS)),)
podman_image = $(podman_build) -t $(IMAGE) .
podman_push = podman push $(IMAGE)
else
# With -t podman keeps only one platform. With --manifest it adds to what has that name, so the name is freed first.
podman_image = { podman manifest rm $(IMAGE) || podman untag $(IMAGE) $(IMAGE); } >/dev/null 2>&1; $(podman_build) --manifest $(IMAGE) .
podman_push = podman manifest push --all $(IMAGE) docker://$(IMAGE)
endif
# Where docker is another name of podman, docker buildx version prints that of buildah.
.PHONY: image
image:
	@if docker buildx version 2>/dev/null | grep -q buildx; then set -x; \
	  docker buildx build --build-arg VERSION=$(VERSION) $(IMAGE_ARGS) -t $(IMAGE) .; \
	elif command -v podman >/dev/null; then set -x; \
	  $(podman_image) $(if $(filter --push,$(IMAGE_ARGS)),&& $(podman_push)); \
	else echo "make image needs docker with the plugin buildx, or podman: install one of them" >&2; exit 1; fi

# All of $(MANIFESTS) in one file, with IMAGE.
KUSTOMIZE ?= $(GO) -C charts tool kustomize
INSTALL_YAML := install.yaml
.PHONY: install.yaml
install.yaml:
	$(KUSTOMIZE) build $(abspath $(MANIFESTS)) -o $(abspath $(INSTALL_YAML).tmp)
	sed 's|$(default_image):[^ ]*|$(IMAGE)|' $(INSTALL_YAML).tmp > $(INSTALL_YAML) && rm $(INSTALL_YAML).tmp
	@case "$(IMAGE)" in *.invalid/* | $(default_image):*-dev*) \
	  echo "$(notdir $(INSTALL_YAML)) names an image that nobody can pull: pass IMAGE=REGISTRY/fairlead:TAG" >&2;; esac

.PHONY: relay.yaml
relay.yaml:
	$(MAKE) --no-print-directory install.yaml MANIFESTS=manifests/relay INSTALL_YAML=relay.yaml

# All files of a release, in dist. The plugin is for all PLATFORMS, and fairlead-lb for those with Linux. DIST_URL is where krew
# will find the files, and DIST_FLAGS are for go build. HELM, KUSTOMIZE and NFPM select installed programs.
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
DIST_URL ?= https://github.com/fairlead/fairlead/releases/download/$(VERSION)
DIST_FLAGS ?= -trimpath
NFPM ?= $(GO) run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
DIST_DIR := dist
.PHONY: dist
dist: $(if $(HELM),,bin/helm)
	@$(foreach name,VERSION IMAGE TAGS LDFLAGS PLATFORMS DIST_URL DIST_FLAGS DIST_DIR NFPM,$(name)='$($(name))') \
	  HELM='$(or $(HELM),bin/helm)' packaging/dist.sh

# make dist for this machine's platform, with the flags and so the build cache of the tests. For the other platforms it checks
# the types and the licences, and compiles nothing.
own_platform = $(shell $(GO) env GOHOSTOS)/$(shell $(GO) env GOHOSTARCH)
.PHONY: test-dist
test-dist:
	GOGC=400 $(MAKE) --no-print-directory dist QUICK=$(QUICK) DIST_FLAGS= PLATFORMS=$(own_platform) DIST_DIR=bin/test-dist
	FAIRLEAD_PLATFORMS='$(filter-out $(own_platform),$(PLATFORMS))' $(GO) test -count=1 -timeout 40m ./packaging $(TEST_ARGS)

# Makes the edits for a release: see CONTRIBUTING.md. REPOSITORY and VERSION count only if the caller sets them.
.PHONY: prepare-release
prepare-release:
	@$(GO) run ./packaging/prepare "$$REPOSITORY" "$$VERSION"

# Prepares a release in a copy with another owner, and builds the copy.
.PHONY: test-release
test-release:
	FAIRLEAD_LONG=1 $(GO) test -count=1 -timeout 40m ./packaging/prepare $(TEST_ARGS)
