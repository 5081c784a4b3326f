# One image for all programs: static programs, modprobe with its libraries, and certificate
# authorities. It has no shell.
# Both stages run on the builder's architecture whatever the image is for, so that nothing is emulated.
# The base images name their registry, because podman assumes none.
FROM --platform=$BUILDPLATFORM docker.io/library/golang:1.27-trixie AS build
ARG TARGETARCH
ARG VERSION=devel
WORKDIR /src
COPY go.mod go.sum LICENSE .github/licenses.sh ./
COPY cmd cmd
COPY manifests manifests
COPY pkg pkg
ENV CGO_ENABLED=0 GOOS=linux GOARCH=$TARGETARCH GOFLAGS=-tags=grpcnotrace
# The builder keeps what go has downloaded and compiled for the next build.
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    programs="./cmd/fairlead-controller ./cmd/fairlead-speaker ./cmd/fairlead-lb" \
 && go build -trimpath -ldflags "-s -w -X github.com/fairlead/fairlead/pkg/version.release=$VERSION" \
      -o /out/bin/ $programs \
 && bash licenses.sh /out/share/licenses $programs

FROM --platform=$BUILDPLATFORM docker.io/library/debian:trixie-slim AS tools
ARG TARGETARCH
WORKDIR /debs
RUN dpkg --add-architecture $TARGETARCH && apt-get update \
 && apt-get install -y --no-install-recommends mmdebstrap
# kmod loads the two libraries for compressed modules at run time, and its package does not depend on them.
RUN mmdebstrap --variant=extract --architectures=$TARGETARCH --include=kmod,liblzma5,libzstd1 \
      --extract-hook='cp "$1"/var/cache/apt/archives/*.deb /debs' trixie /tools \
 && rm -rf /tools/dev /tools/var /tools/usr/lib/udev
# These two packages come without their dependencies, which only their scripts need. base-files has the
# name of the distribution, the licences that the other packages refer to, and the links from /lib and /lib64
# into /usr, without which modprobe does not find its loader.
RUN apt-get download base-files:$TARGETARCH ca-certificates \
 && dpkg-deb --fsys-tarfile base-files_*.deb | tar -x -C /tools ./etc/os-release ./usr/lib/os-release ./usr/share \
      ./bin ./sbin --wildcards './lib*' \
 && dpkg-deb --fsys-tarfile ca-certificates_*.deb | tar -x -C /tools ./usr/share \
 && mkdir -p /tools/etc/ssl/certs \
 && awk 1 /tools/usr/share/ca-certificates/mozilla/*.crt > /tools/etc/ssl/certs/ca-certificates.crt
# Of /usr/share only the licences stay. Scanners, and so the SBOM, learn the packages from dpkg's database.
RUN find /tools/usr/share -mindepth 1 -maxdepth 1 ! -name doc ! -name common-licenses -exec rm -r {} + \
 && find /tools/usr/share/doc -mindepth 2 -maxdepth 2 ! -name copyright -exec rm -r {} + \
 && mkdir -p /tools/var/lib/dpkg \
 && for deb in *.deb; do dpkg-deb --field $deb | sed '/^Package:/a Status: install ok installed'; echo; done \
      > /tools/var/lib/dpkg/status

FROM scratch
COPY --from=tools /tools/ /
COPY --from=build /out/ /usr/local/
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# Kubernetes names the program. Hosts without a cluster start the image without a command.
CMD ["fairlead-lb"]
