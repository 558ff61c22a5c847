// Command release builds the container image of chancery, for linux/amd64 and linux/arm64, into a
// directory with an OCI image layout. It needs no registry and no container runtime. The same source
// gives the same digest.
package main

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/google/ko/pkg/build"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

var platforms = []v1.Platform{{OS: "linux", Architecture: "amd64"}, {OS: "linux", Architecture: "arm64"}}

func main() {
	source := flag.String("source", ".", "directory of the module")
	out := flag.String("out", "", "directory for the image; it is replaced")
	flag.Parse()
	digest, err := image(context.Background(), *source, "./cmd/chancery", *out)
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
	fmt.Printf("%s %s\n", digest, *out)
}

// image builds a main package into an OCI image layout, with an SBOM for each platform in its
// directory sbom, and returns the digest of the index.
func image(ctx context.Context, source, pkg, out string) (v1.Hash, error) {
	var none v1.Hash
	root, err := base()
	if err != nil {
		return none, fmt.Errorf("base image: %w", err)
	}
	work, err := os.MkdirTemp(filepath.Dir(out), filepath.Base(out)+".new-*")
	if err != nil {
		return none, err
	}
	defer func() { _ = os.RemoveAll(work) }() // nothing is left of it once it is renamed
	var names []string
	for _, p := range platforms {
		names = append(names, p.String())
	}
	builder, err := build.NewGo(ctx, source,
		build.WithBaseImages(func(context.Context, string) (name.Reference, build.Result, error) {
			ref, err := name.ParseReference("scratch")
			return ref, root, err
		}),
		build.WithPlatforms(names...), build.WithTrimpath(true), build.WithDefaultLdflags([]string{"-s", "-w"}),
		build.WithDefaultFlags([]string{"-tags=grpcnotrace"}),
		build.WithDefaultEnv([]string{"CGO_ENABLED=0"}), build.WithUser("65532:65532"), build.WithJobs(1),
		build.WithSPDX(""), build.WithSBOMDir(filepath.Join(work, "sbom")),
	)
	if err != nil {
		return none, err
	}
	path, err := builder.QualifyImport(pkg)
	if err != nil {
		return none, err
	}
	built, err := builder.Build(ctx, path)
	if err != nil {
		return none, err
	}
	to, err := layout.Write(work, empty.Index)
	if err == nil {
		err = to.AppendIndex(built.(v1.ImageIndex))
	}
	if err == nil {
		err = os.RemoveAll(out)
	}
	if err == nil {
		err = os.Rename(work, out)
	}
	if err != nil {
		return none, err
	}
	return built.Digest()
}

// base returns an image for each platform that has nothing but the certificates of public
// authorities, as go.mod pins them.
func base() (v1.ImageIndex, error) {
	var roots, files bytes.Buffer
	for r := range bundle.Roots() {
		if err := pem.Encode(&roots, &pem.Block{Type: "CERTIFICATE", Bytes: r.Certificate}); err != nil {
			return nil, err
		}
	}
	w := tar.NewWriter(&files)
	if err := w.WriteHeader(&tar.Header{Name: "etc/ssl/certs/ca-certificates.crt", Mode: 0o644, Size: int64(roots.Len())}); err != nil {
		return nil, err
	}
	if _, err := w.Write(roots.Bytes()); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files.Bytes())), nil }, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	index := v1.ImageIndex(empty.Index)
	for _, p := range platforms {
		img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
		if img, err = mutate.ConfigFile(img, &v1.ConfigFile{OS: p.OS, Architecture: p.Architecture, RootFS: v1.RootFS{Type: "layers"}}); err != nil {
			return nil, err
		}
		if img, err = mutate.AppendLayers(img, layer); err != nil {
			return nil, err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: &p}})
	}
	return index, nil
}
