package cluster

import (
	"regexp"
	"strings"
)

// s3Provider is a service whose endpoints contain the region.
type s3Provider struct {
	name string
	host *regexp.Regexp // the first group is the region
	// strict providers reject requests that are signed for us-east-1, the default.
	strict bool
}

const awsRegion = `[a-z]{2,4}(?:-[a-z]+)+-[0-9]+`

var (
	s3Providers = []s3Provider{
		{"AWS", regexp.MustCompile(`(?:^|\.)s3(?:-fips)?(?:\.dualstack)?[.-](` + awsRegion + `)\.(?:vpce\.)?amazonaws\.com(?:\.cn)?$`), true},
		{"Scaleway", regexp.MustCompile(`(?:^|\.)s3\.([a-z0-9-]+)\.scw\.cloud$`), true},
		{"OVHcloud", regexp.MustCompile(`(?:^|\.)s3\.([a-z0-9-]+)\.(?:io\.|perf\.)?cloud\.ovh\.(?:net|us)$`), true},
		{"Wasabi", regexp.MustCompile(`(?:^|\.)s3\.(` + awsRegion + `)\.wasabisys\.com$`), false},
		{"Backblaze", regexp.MustCompile(`(?:^|\.)s3\.([a-z0-9-]+)\.backblazeb2\.com$`), false},
		{"Hetzner", regexp.MustCompile(`(?:^|\.)([a-z]+[0-9]+)\.your-objectstorage\.com$`), false},
		{"DigitalOcean", regexp.MustCompile(`(?:^|\.)([a-z]+[0-9]+)\.digitaloceanspaces\.com$`), false},
		{"Exoscale", regexp.MustCompile(`(?:^|\.)sos-([a-z0-9-]+)\.exo\.io$`), false},
		{"Oracle Cloud", regexp.MustCompile(`\.compat\.objectstorage\.([a-z0-9-]+)\.oraclecloud\.com$`), false},
	}
	awsRegionName = regexp.MustCompile(`^` + awsRegion + `$`)
	// A region is one element of the signature's credential scope.
	regionName = regexp.MustCompile(`^[^\s/,]+$`)
)

// s3ProviderOf returns the provider and the region that an endpoint names, if it names any.
func s3ProviderOf(endpoint string) (s3Provider, string) {
	host := strings.ToLower(hostOf(endpoint))
	for _, p := range s3Providers {
		if m := p.host.FindStringSubmatch(host); m != nil {
			return p, m[1]
		}
	}
	return s3Provider{}, ""
}

// s3Region compares the region with the endpoint. A mismatch is only a warning, because an upload
// is retried if the service names the right region.
func (v *validator) s3Region() {
	const at = "spec.upkeep.snapshots.s3.region"
	s := v.Spec.Upkeep.Snapshots.WithDefaults().S3
	provider, named := s3ProviderOf(s.Endpoint)
	hint := "remove it, or use the ID of the bucket's region, such as eu-central-1"
	if named != "" {
		hint = "set " + at + ": " + named
	}
	switch {
	case !regionName.MatchString(s.Region):
		v.failf(at, hint, "%q is not a region ID, so upload requests cannot be signed", abbreviate(s.Region))
	case named != "" && !strings.EqualFold(s.Region, named) && (provider.strict || s.Region != "us-east-1"):
		v.warnf(at, hint, "region %q contradicts the endpoint, which is in %s region %s; uploads may be rejected", abbreviate(s.Region), provider.name, named)
	case named == "" && strings.HasSuffix(hostOf(s.Endpoint), ".amazonaws.com") && !awsRegionName.MatchString(s.Region):
		v.warnf(at, "use the ID of the bucket's region, such as eu-central-1", "%q is not the ID of an AWS region; uploads may be rejected", abbreviate(s.Region))
	}
}
