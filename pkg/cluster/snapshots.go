package cluster

import (
	"cmp"
	"crypto/x509"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
)

// Snapshots configures the schedule and storage of etcd snapshots. On each server, snapshots
// use at most 10% of the disk that holds /var/lib/muster.
type Snapshots struct {
	// Every is the interval between snapshots, from 1m to 168h. Default: 6h.
	Every time.Duration `yaml:"every,omitempty"`
	// Keep is the number of snapshots that each server retains, from 1 to 1000. Default: 28.
	Keep int `yaml:"keep,omitempty"`
	// Copies is the number of additional servers that store each snapshot, from 1 to 10. Default:
	// 2.
	Copies int `yaml:"copies,omitempty"`
	// Recipients are age recipients (public keys from age-keygen) whose identities can decrypt the
	// snapshots. If empty, only the control planes can decrypt them.
	Recipients []string `yaml:"recipients,omitempty" example:"[age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p]"`
	S3         S3       `yaml:"s3,omitempty"`
}

// S3 configures a bucket to which every snapshot is uploaded. muster only uploads objects:
// grant its credentials s3:PutObject and s3:AbortMultipartUpload, and use a lifecycle rule to
// delete old objects.
type S3 struct {
	// Endpoint is the URL of the S3 service, without the bucket name.
	Endpoint string `yaml:"endpoint,omitempty" example:"https://s3.eu-central-1.amazonaws.com"`
	// Bucket is the name of an existing bucket. Object keys begin with the cluster name:
	// NAME/etcd-TIME-….tar.gz.age.
	Bucket string `yaml:"bucket,omitempty" example:"backups"`
	// Region is the bucket's region. If the service reports a different region, muster uses that
	// instead. Default: us-east-1.
	Region string `yaml:"region,omitempty" example:"eu-central-1"`
	// AccessKeyID is the access key ID.
	AccessKeyID string `yaml:"accessKeyID,omitempty" example:"muster-backups"`
	// SecretAccessKey is the secret access key. To keep it out of the user-data, use `secretName`
	// instead.
	SecretAccessKey Secret `yaml:"secretAccessKey,omitempty"`
	// SecretName is the name of a Secret in kube-system with the keys accessKeyID and
	// secretAccessKey, used instead of the fields with those names. The Secret is read before each
	// upload.
	SecretName string `yaml:"secretName,omitempty" example:"muster-s3"`
	// Prefix is the prefix added before the cluster name in object keys: PREFIX/NAME/etcd-….
	Prefix string `yaml:"prefix,omitempty" example:"clusters/production"`
	// Addressing selects path-style (HOST/BUCKET) or virtual-hosted-style (BUCKET.HOST) requests.
	// Default: path.
	Addressing string `yaml:"addressing,omitempty" allowed:"path virtual"`
	// CA contains the PEM-encoded certificates of a private CA. They are trusted for the endpoint in
	// addition to the operating system's CAs.
	CA string `yaml:"ca,omitempty" example:"\"-----BEGIN CERTIFICATE-----…\""`
}

// Values of S3.Addressing.
const (
	S3Path    = "path"
	S3Virtual = "virtual"
)

// WithDefaults has values where the file has none. They are never written out: earlier
// agents do not know the keys.
func (s Snapshots) WithDefaults() Snapshots {
	s.Every, s.Keep, s.Copies = cmp.Or(s.Every, 6*time.Hour), cmp.Or(s.Keep, 28), cmp.Or(s.Copies, 2)
	s.S3.Region = cmp.Or(s.S3.Region, "us-east-1")
	return s
}

func (v *validator) snapshots() {
	const at = "spec.upkeep.snapshots"
	s := v.Spec.Upkeep.Snapshots
	given := func(key string) bool { _, there := v.values[at+key]; return there && v.fine(at+key) }
	if given(".every") && (s.Every < time.Minute || s.Every > 168*time.Hour) {
		v.errorf(at+".every", "must be between 1m and 168h; the default is 6h", "%s is out of range", s.Every)
	}
	if given(".keep") && (s.Keep < 1 || s.Keep > 1000) {
		v.errorf(at+".keep", "must be between 1 and 1000; the default is 28", "%d is out of range", s.Keep)
	}
	if given(".copies") && (s.Copies < 1 || s.Copies > 10) {
		v.errorf(at+".copies", "must be between 1 and 10; the default is 2", "%d is out of range", s.Copies)
	}
	for i, r := range s.Recipients {
		if _, err := age.ParseX25519Recipient(r); err != nil { // not shown: it may be the private one
			v.errorf(index(at+".recipients", i), "print it with age-keygen -y FILE; it begins with age1", "is not a valid age recipient")
		} else if r == exampleRecipient {
			v.warnf(index(at+".recipients", i), "generate your own with age-keygen", "is the example recipient from the documentation, so you would not be able to decrypt the snapshots")
		}
	}
	if s.S3 == (S3{}) {
		return
	}
	if len(s.Recipients) == 0 {
		v.errorf(at+".s3", "set "+at+".recipients to a public key from age-keygen", "without recipients, these snapshots cannot be decrypted if the control planes are lost")
	}
	v.s3(at+".s3", s.S3)
}

const bucketHint = "use 3 to 63 letters, digits, dots and hyphens, such as backups"

const exampleRecipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

var (
	bucketName    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{2,62}$`)
	keyPrefix     = regexp.MustCompile(`^(\w[\w.=-]*(/|$))+$`)
	lowercaseName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`)
)

func (v *validator) s3(at string, s S3) {
	if u, err := url.Parse(s.Endpoint); err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		v.errorf(at+".endpoint", use(nearURL(s.Endpoint, "https", "http"), "for example https://s3.eu-central-1.amazonaws.com"), "must be an http or https URL with no credentials or query")
	} else {
		v.s3Endpoint(at, s, u)
	}
	if strings.Contains(s.Endpoint, ".amazonaws.com") && s.Region == "" {
		hint := "AWS requires the bucket's region, such as eu-central-1"
		if _, region := s3ProviderOf(s.Endpoint); region != "" {
			hint = "set " + at + ".region: " + region
		}
		v.missing(at+".region", hint)
	}
	if s.Bucket == "" {
		v.errorf(at, "set "+at+".bucket: backups, or the name of your bucket; the endpoint must not include it", "no bucket is specified")
	} else if strings.Contains(s.Bucket, "/") {
		bucket, folder, _ := strings.Cut(strings.Trim(schemePart.ReplaceAllString(s.Bucket, ""), "/"), "/")
		hint := use(keepIf(bucketName.MatchString, bucket), bucketHint)
		if keyPrefix.MatchString(folder) && hint != bucketHint && s.Prefix == "" {
			hint += " and set " + at + ".prefix: " + yamlWord(abbreviate(folder))
		}
		v.errorf(at+".bucket", hint, "%q is not a valid bucket name", abbreviate(s.Bucket))
	} else if !bucketName.MatchString(s.Bucket) {
		v.errorf(at+".bucket", use(keepIf(bucketName.MatchString, nearDomain(s.Bucket)), bucketHint), "%q is not a valid bucket name", abbreviate(s.Bucket))
	} else if s.Addressing == S3Virtual && !lowercaseName.MatchString(s.Bucket) {
		v.errorf(at+".bucket", "set "+at+".addressing: path", "%q cannot be used in a hostname", s.Bucket)
	}
	if s.Prefix != "" && (len(s.Prefix) > 512 || !keyPrefix.MatchString(s.Prefix)) {
		var folders []string
		for folder := range strings.SplitSeq(bare(s.Prefix), "/") {
			if folder = nearWord(folder); folder != "" {
				folders = append(folders, folder)
			}
		}
		v.errorf(at+".prefix", use(strings.Join(folders, "/"), "remove it, or use letters, digits and . _ = - between slashes"), "%q is not a valid key prefix", abbreviate(s.Prefix))
	}
	if s.CA != "" && (strings.Contains(s.CA, "PRIVATE KEY") || !x509.NewCertPool().AppendCertsFromPEM([]byte(s.CA))) {
		v.errorf(at+".ca", "paste the CA certificate below `ca: |`, indented further than ca", "must be PEM certificates, without a private key")
	}
	switch {
	case s.SecretName == "" && (s.AccessKeyID == "" || s.SecretAccessKey == ""):
		v.errorf(at, "set "+at+".secretName: muster-s3, or set both keys; the credentials should only allow uploads", "requires either secretName, or accessKeyID and secretAccessKey")
	case s.SecretName == "":
	case s.AccessKeyID != "" || s.SecretAccessKey != "":
		v.errorf(at+".secretName", v.removeGiven(at+".accessKeyID", at+".secretAccessKey"), "cannot be combined with credentials in the cluster file")
	case len(s.SecretName) > 253 || !lowercaseName.MatchString(s.SecretName): // not shown: it may be the key itself
		v.errorf(at+".secretName", "use lower-case letters, digits, dots and hyphens, such as muster-s3; the namespace is always kube-system", "is not a valid Secret name")
	}
}

// s3Endpoint only warns of a bucket in the endpoint: a host may well be named like its bucket,
// and existing clusters keep their objects where they are.
func (v *validator) s3Endpoint(at string, s S3, u *url.URL) {
	const twice = "appears to contain the bucket name, which muster also appends, so objects would be stored under %s/"
	_, err := netip.ParseAddr(u.Hostname())
	switch inHost := strings.HasPrefix(u.Host, s.Bucket+"."); {
	case s.Addressing == S3Virtual && err == nil:
		v.errorf(at+".addressing", "use path", "virtual addressing requires a hostname in the endpoint, not an IP address")
	case s.Addressing == S3Virtual && inHost:
		v.warnf(at+".endpoint", "remove the bucket name", "appears to contain the bucket name, which muster also prepends to the hostname")
	case s.Addressing == "" && inHost:
		v.warnf(at+".endpoint", "remove the bucket name and set addressing: virtual; if this is the service's actual hostname, set addressing: path", twice, s.Bucket)
	case s.Bucket != "" && slices.Contains(strings.Split(u.Path, "/"), s.Bucket):
		v.warnf(at+".endpoint", "remove the bucket name; for a folder in the bucket, set prefix", twice, s.Bucket)
	}
	if s.CA != "" && u.Scheme == "http" {
		v.warnf(at+".ca", "use an https endpoint", "has no effect with http")
	}
}
