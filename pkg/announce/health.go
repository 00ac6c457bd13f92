package announce

import "github.com/mustermetal/muster/pkg/internal/health"

type (
	// Verdict is the result of one probe of the API server.
	Verdict = health.Verdict
	// Gate decides from a sequence of verdicts whether the Elastic IPs are announced. The zero
	// value is shut.
	Gate = health.Gate
	// Prober probes one API server. It is not safe for concurrent use.
	Prober = health.Prober
)

// Verdicts.
const (
	Failed   = health.Failed   // no response, or any status but 200
	Ready    = health.Ready    // status 200
	EtcdOnly = health.EtcdOnly // ready except for the etcd checks
	Busy     = health.Busy     // the cluster's only API server is slow or not ready
)

// NewProber returns a prober of url, an API server's /readyz. The certificate must be signed by the
// CA in the PEM file caFile, which is read once it exists and again when it changes.
func NewProber(url, caFile string) *Prober { return health.NewProber(url, caFile) }
