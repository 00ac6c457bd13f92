package kubeapi

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/internal/yamltext"
)

// kubeconfig is the part of clientcmd.k8s.io/v1 Config that kubeadm writes.
type kubeconfig struct {
	APIVersion     string         `yaml:"apiVersion"`
	Kind           string         `yaml:"kind"`
	Clusters       []namedCluster `yaml:"clusters"`
	Users          []namedUser    `yaml:"users"`
	Contexts       []namedContext `yaml:"contexts"`
	CurrentContext string         `yaml:"current-context"`
}

type namedCluster struct {
	Name    string `yaml:"name"`
	Cluster struct {
		Server string `yaml:"server"`
		CAData string `yaml:"certificate-authority-data,omitempty"`
		CAFile string `yaml:"certificate-authority,omitempty"`
	} `yaml:"cluster"`
}

type namedUser struct {
	Name string `yaml:"name"`
	User struct {
		CertData string `yaml:"client-certificate-data,omitempty"`
		CertFile string `yaml:"client-certificate,omitempty"`
		KeyData  string `yaml:"client-key-data,omitempty"`
		KeyFile  string `yaml:"client-key,omitempty"`
		Token    string `yaml:"token,omitempty"`
	} `yaml:"user"`
}

type namedContext struct {
	Name    string `yaml:"name"`
	Context struct {
		Cluster string `yaml:"cluster"`
		User    string `yaml:"user"`
	} `yaml:"context"`
}

// Access is what a kubeconfig's current context comes to.
type Access struct {
	Server *url.URL
	Roots  *x509.CertPool
	Client *tls.Certificate // nil when the user has no certificate
}

// User is whom a kubeconfig speaks for. The zero User has no credentials.
type User struct {
	Token     string
	Cert, Key []byte // PEM
}

// Kubeconfig is a file for one user and one server.
func Kubeconfig(server string, caPEM []byte, user User) ([]byte, error) {
	if u, err := url.Parse(server); err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("the server URL is %q, expected https://host:port", server)
	}
	if !x509.NewCertPool().AppendCertsFromPEM(caPEM) {
		return nil, errors.New("no certificate found in the cluster CA data")
	}
	c := kubeconfig{
		APIVersion: "v1", Kind: "Config", CurrentContext: "muster",
		Clusters: make([]namedCluster, 1), Users: make([]namedUser, 1), Contexts: make([]namedContext, 1),
	}
	c.Clusters[0].Name = "muster"
	c.Clusters[0].Cluster.Server = server
	c.Clusters[0].Cluster.CAData = base64.StdEncoding.EncodeToString(caPEM)
	c.Users[0].Name = "muster"
	c.Users[0].User.Token = user.Token
	c.Users[0].User.CertData = base64.StdEncoding.EncodeToString(user.Cert)
	c.Users[0].User.KeyData = base64.StdEncoding.EncodeToString(user.Key)
	c.Contexts[0].Name = "muster"
	c.Contexts[0].Context.Cluster = "muster"
	c.Contexts[0].Context.User = "muster"
	data, err := yamltext.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encoding a kubeconfig: %w", err)
	}
	return data, nil
}

// parse reads a kubeconfig; read reads the files that it names.
func parse(data []byte, read func(string) ([]byte, error)) (Access, error) {
	var c kubeconfig
	if err := yaml.Unmarshal(data, &c); err != nil {
		return Access{}, fmt.Errorf("not a kubeconfig: %w", err)
	}
	clusterName, userName := c.current()
	var a Access
	for _, n := range c.Clusters {
		if n.Name != clusterName {
			continue
		}
		u, err := url.Parse(n.Cluster.Server)
		if err != nil || u.Scheme != "https" || u.Host == "" {
			return Access{}, fmt.Errorf("cluster %q: the server URL is %q, expected https://host:port", n.Name, n.Cluster.Server)
		}
		ca, err := inlineOrFile(n.Cluster.CAData, n.Cluster.CAFile, read)
		if err != nil {
			return Access{}, fmt.Errorf("cluster %q: CA: %w", n.Name, err)
		}
		a.Server, a.Roots = u, x509.NewCertPool()
		if !a.Roots.AppendCertsFromPEM(ca) {
			return Access{}, fmt.Errorf("cluster %q: no certificate found in the CA data", n.Name)
		}
	}
	if a.Server == nil {
		return Access{}, fmt.Errorf("no cluster found for the current context %q", c.CurrentContext)
	}
	for _, n := range c.Users {
		if n.Name != userName || n.User.CertData == "" && n.User.CertFile == "" {
			continue
		}
		cert, err := inlineOrFile(n.User.CertData, n.User.CertFile, read)
		if err != nil {
			return Access{}, fmt.Errorf("user %q: client certificate: %w", n.Name, err)
		}
		key, err := inlineOrFile(n.User.KeyData, n.User.KeyFile, read)
		if err != nil {
			return Access{}, fmt.Errorf("user %q: client key: %w", n.Name, err)
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return Access{}, fmt.Errorf("user %q: certificate and key: %w", n.Name, err)
		}
		a.Client = &pair
	}
	return a, nil
}

func (c kubeconfig) current() (clusterName, userName string) {
	for _, n := range c.Contexts {
		if n.Name == c.CurrentContext {
			return n.Context.Cluster, n.Context.User
		}
	}
	return "", ""
}

// inlineOrFile decodes inline data, or reads the file that stands in its place.
func inlineOrFile(data, file string, read func(string) ([]byte, error)) ([]byte, error) {
	switch {
	case data != "":
		raw, err := base64.StdEncoding.DecodeString(data)
		if err != nil {
			return nil, errors.New("not valid base64")
		}
		return raw, nil
	case file != "":
		return read(file)
	}
	return nil, errors.New("not set")
}
