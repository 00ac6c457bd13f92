package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

// maxManifest bounds the list of an image's architectures, which has some KiB.
const maxManifest = 4 << 20

// image finds the digest of a container image: that of the list of its architectures, so
// that servers of each pull theirs by it.
func (r *resolution) image(ctx context.Context, s source, url string) (cluster.Digest, error) {
	list, err := r.manifest(ctx, s, url)
	if err != nil {
		return cluster.Digest{}, err
	}
	index, err := v1.ParseIndexManifest(bytes.NewReader(list))
	if err != nil || !index.MediaType.IsIndex() {
		return cluster.Digest{}, cli.Exit(cli.Data, fmt.Errorf("%s is not a multi-architecture image index; generate it with `crane manifest %s`", url, r.artifact.Image))
	}
	found := false
	for _, m := range index.Manifests {
		found = found || m.Platform != nil && m.Platform.OS == "linux" && m.Platform.Architecture == r.arch
	}
	if !found {
		return cluster.Digest{}, cli.Exit(cli.Data, fmt.Errorf("%s has no image for linux/%s", url, r.arch))
	}
	sum, size, err := v1.SHA256(bytes.NewReader(list))
	if err != nil {
		return cluster.Digest{}, err
	}
	if r.pinned.SHA256 != "" && r.pinned.SHA256 != sum.Hex {
		return cluster.Digest{}, r.changed(url, sum.Hex)
	}
	return cluster.Digest{SHA256: sum.Hex, Size: size}, nil
}

// manifest reads that list: from the registry that the image names, which may want a login
// (docker login), or as a file, from a mirror or a directory.
func (r *resolution) manifest(ctx context.Context, s source, url string) ([]byte, error) {
	registry, _, _ := strings.Cut(r.artifact.Image, "/")
	if s.registry == "" && s.from != "" || !strings.HasPrefix(url, "https://"+registry+"/v2/") {
		list, err := s.read(ctx, url, maxManifest)
		if s.from != "" && errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w; create the file with `crane manifest %s`", err, r.artifact.Image)
		}
		return list, err
	}
	list, err := s.image(ctx, r.artifact.Image, "")
	if err != nil {
		return nil, err
	}
	return list.Manifest, nil
}

// image asks a registry for what an image's name stands for, or for that sha256 of it.
func (s source) image(ctx context.Context, image, sum string) (*remote.Descriptor, error) {
	ref, err := name.ParseReference(image)
	if err != nil {
		return nil, err
	}
	repository := ref.Context()
	if s.registry != "" {
		if repository, err = name.NewRepository(strings.TrimSuffix(s.registry, "/") + "/" + repositoryOf(ref)); err != nil {
			return nil, cli.Wrong(fmt.Errorf("--registry %q: expected HOST, HOST:PORT or HOST/PATH, without https://", s.registry))
		}
	}
	if ref = repository.Tag(ref.Identifier()); sum != "" {
		ref = repository.Digest("sha256:" + sum)
	}
	get := func(login authn.Authenticator) (*remote.Descriptor, error) {
		return remote.Get(ref, remote.WithContext(ctx), remote.WithTransport(s.http.Transport), remote.WithAuth(login))
	}
	login := s.login(ctx, repository)
	top, err := get(login)
	// Some registries reject an expired login even for a public image.
	if refused, ok := errors.AsType[*transport.Error](err); ok && login != authn.Anonymous && (refused.StatusCode == http.StatusUnauthorized || refused.StatusCode == http.StatusForbidden) {
		if public, err := get(authn.Anonymous); err == nil {
			return public, nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", image, err)
	}
	return top, nil
}

// layer opens an image layer through the download cache, so a failed run does not lose it.
func (s source) layer(ctx context.Context, layer v1.Layer) (io.ReadCloser, error) {
	sum, err := layer.Digest()
	if err != nil {
		return nil, err
	}
	if sum.Algorithm != "sha256" {
		return layer.Compressed()
	}
	_, err = s.tryEach(ctx, []string{""}, func(s source, _ string) error {
		_, err := s.downloads.get(download{url: "layer " + sum.String(), sum: sum.Hex, sumFrom: "its manifest", open: func(int64) (io.ReadCloser, int64, error) {
			body, err := layer.Compressed() // the library retries until a response begins
			return s.progress.counted(body), 0, err
		}})
		return err
	})
	if err != nil {
		return nil, err
	}
	return os.Open(s.downloads.path(sum.Hex))
}

// login returns the user's Docker credentials for a repository. A broken credential helper must
// not prevent access to public images.
func (s source) login(ctx context.Context, repository name.Repository) authn.Authenticator {
	login, err := authn.Resolve(ctx, authn.DefaultKeychain, repository)
	if err != nil {
		s.loginWarning.Do(func() {
			s.progress.printf("warning: cannot read your Docker credentials (%q), so registries are accessed anonymously: for private images, correct credsStore or credHelpers in ~/.docker/config.json", err.Error())
		})
		return authn.Anonymous
	}
	return login
}

// repositoryOf is an image's name without tag and digest, as containerd spells it out.
func repositoryOf(ref name.Reference) string {
	registry := ref.Context().RegistryStr()
	if registry == name.DefaultRegistry {
		registry = "docker.io"
	}
	return registry + "/" + ref.Context().RepositoryStr()
}
