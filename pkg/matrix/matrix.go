// Package matrix arranges the results of the data path probes by sender and target. A result takes
// one byte, so that the million paths between 1,000 servers fit into memory.
//
// It is used by muster's own programs.
package matrix

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/member"
)

// Matrix has one row for each server. The columns for pods are in the same order as the rows.
type Matrix []Row

// Row is what one server's probes found.
type Row struct {
	Name string `json:"name"`
	// Pods has one symbol for the path to each server's probe pod.
	Pods string `json:"pods"`
	// Others has one symbol each for DNS, the cluster IP, kubelets and LoadBalancer addresses. If there
	// are several targets, it shows the worst result.
	Others string `json:"others"`
	// Note explains why the server could not probe.
	Note string `json:"note,omitempty"`
	// Passed and Failed count paths.
	Passed int `json:"passed"`
	Failed int `json:"failed"`
	// Undecided counts the paths that may be failing, because they lost packets or time ran out.
	Undecided int `json:"undecided,omitempty"`
	// Skipped counts the paths without a result, including the undecided ones, by reason.
	Skipped map[string]int `json:"skipped,omitempty"`
	// Failures has the details of failed paths. In a large cluster it is a sample.
	Failures []member.Probe `json:"failures,omitempty"`
}

// otherPaths are the columns of Row.Others.
var otherPaths = []member.Path{member.PathDNS, member.PathClusterIP, member.PathKubelet, member.PathLoadBalancer}

// Servers returns the statuses that get a row, in the order of the rows. Of two instances with the
// same name, it keeps the one that responded.
func Servers(all []member.Status) []member.Status {
	all = slices.DeleteFunc(slices.Clone(all), func(s member.Status) bool { return s.Name == "" || !s.HasAgent() })
	slices.SortFunc(all, func(a, b member.Status) int {
		return cmp.Or(member.CompareNames(a.Name, b.Name), b.Time.Compare(a.Time))
	})
	all = slices.CompactFunc(all, func(a, b member.Status) bool { return a.Name == b.Name })
	slices.SortStableFunc(all, func(a, b member.Status) int { return cmp.Compare(a.Role, b.Role) })
	return all
}

// Of returns the matrix of the results in the statuses.
func Of(all []member.Status) Matrix {
	all = Servers(all)
	names, m := make([]string, len(all)), make(Matrix, len(all))
	for i, s := range all {
		names[i] = s.Name
	}
	for i, s := range all {
		m[i], _ = RowOf(s, names)
	}
	return m
}

// RowOf returns a server's row for the given columns, and its probes with a bounded sample of the
// results. The probes are nil if the status has none.
func RowOf(s member.Status, columns []string) (Row, *member.Probes) {
	var probes *member.Probes
	if s.Health != nil && s.Health.Probes != nil {
		probes = new(*s.Health.Probes)
	}
	fill, note := stateOf(s, probes)
	row := Row{Name: s.Name, Note: note}
	pods, others := []byte(strings.Repeat(string(fill), len(columns))), []byte(strings.Repeat(string(fill), len(otherPaths)))
	index := make(map[string]int, len(columns))
	for i, name := range columns {
		index[name] = i
	}
	if probes != nil {
		if probes.State != member.ProbesOff { // these two do not need the probe pod
			others[2], others[3] = notProbed, notProbed
		}
		for _, p := range probes.Results {
			symbol := symbolOf(p)
			if Fails(symbol) {
				row.Failed++
			} else if symbol == OK {
				row.Passed++
			} else {
				row.skip(p)
			}
			if i, known := index[p.To]; known && p.Path == member.PathPod {
				pods[i] = worse(pods[i], symbol)
			} else if i := slices.Index(otherPaths, p.Path); i >= 0 {
				others[i] = worse(others[i], symbol)
			}
		}
		probes.Results = sample(probes.Results, s.Name)
		row.Failures = slices.DeleteFunc(slices.Clone(probes.Results), func(p member.Probe) bool { return !Fails(symbolOf(p)) })
	}
	if i, known := index[s.Name]; known {
		pods[i] = self
	}
	row.Pods, row.Others = string(pods), string(others)
	return row, probes
}

// maxReasons bounds Row.Skipped, whose keys come from other servers.
const maxReasons = 8

func (r *Row) skip(p member.Probe) {
	if p.Undecided {
		r.Undecided++
	}
	reason, _, _ := strings.Cut(p.Detail, ": ") // the rest is an error, which differs for each target
	if reason = fmt.Sprintf("%.100s", reason); reason == "" || r.Skipped[reason] == 0 && len(r.Skipped) >= maxReasons {
		reason = "another reason"
	}
	if r.Skipped == nil {
		r.Skipped = map[string]int{}
	}
	r.Skipped[reason]++
}

// stateOf returns the symbol for the paths for which a server has no result, and the reason.
func stateOf(s member.Status, p *member.Probes) (fill byte, note string) {
	switch {
	case s.Time.IsZero():
		return silent, "the server did not respond"
	case p == nil && s.Phase == member.Ready:
		return tooOld, "the agent is too old to probe"
	case p == nil:
		return skipped, "the server is not ready, and reports no probes"
	case p.State == member.ProbesOff:
		return skipped, "probes are disabled in the cluster file"
	case p.State == member.ProbesNoPod:
		return noPod, strings.TrimSuffix("the probe pod is not running: "+p.Detail, ": ")
	case p.State != member.ProbesRunning:
		return skipped, "the probe pod is starting"
	}
	return notProbed, ""
}

// sampleSize is the number of results that are kept for each kind of path and result.
const sampleSize = 24

// sample keeps evenly spaced results. Each sender starts at another offset, so that together the
// samples cover all targets.
func sample(results []member.Probe, sender string) (kept []member.Probe) {
	groups := map[string][]int{}
	for i, p := range results {
		key := string(p.Path) + string(symbolOf(p))
		groups[key] = append(groups[key], i)
	}
	offset := int(crc32.ChecksumIEEE([]byte(sender)) >> 1)
	var chosen []int
	for group := range maps.Values(groups) {
		n := min(len(group), sampleSize)
		for i := range n {
			chosen = append(chosen, group[(offset%len(group)+i*len(group)/n)%len(group)])
		}
	}
	slices.Sort(chosen)
	for _, i := range chosen {
		kept = append(kept, results[i])
	}
	return kept
}

// Counts returns the number of paths that work and that fail.
func (m Matrix) Counts() (passed, failed int) {
	for _, r := range m {
		passed, failed = passed+r.Passed, failed+r.Failed
	}
	return passed, failed
}

// Healthy reports whether some path was probed, none failed or is undecided, and every server responded
// and has the probe pod that it should have.
func (m Matrix) Healthy() bool {
	passed, failed := m.Counts()
	return passed > 0 && failed == 0 && !slices.ContainsFunc(m, func(r Row) bool { return r.broken() || r.Undecided > 0 })
}

func (r Row) broken() bool { return strings.ContainsAny(r.Others, string([]byte{silent, noPod})) }

// MaxShown is the number of servers that fit into 120 columns of text.
const MaxShown = 24

// Focus returns the whole matrix if it has at most MaxShown servers. Otherwise it returns the matrix of
// the servers with the most failures, and the number of all servers that are involved in one.
func (m Matrix) Focus() (shown Matrix, involved int) {
	score := make([]int, len(m))
	for i, r := range m {
		if r.broken() {
			score[i] += len(m)
		}
		for j, symbol := range []byte(r.Pods + r.Others) {
			if Fails(symbol) || symbol == undecided {
				if score[i]++; j < len(m) {
					score[j]++
				}
			}
		}
	}
	var worst []int
	for i := range m {
		if score[i] > 0 {
			worst = append(worst, i)
		}
	}
	if len(m) <= MaxShown {
		return m, len(worst)
	}
	slices.SortStableFunc(worst, func(a, b int) int { return score[b] - score[a] })
	chosen := map[int]bool{}
	for _, i := range worst {
		if len(chosen) == MaxShown {
			break
		}
		chosen[i] = true
		// The servers of an isolated rack have the most failures, but none between each other.
		at := slices.IndexFunc(worst, func(j int) bool { return !chosen[j] && (Fails(m[i].Pods[j]) || Fails(m[j].Pods[i])) })
		if at >= 0 && len(chosen) < MaxShown {
			chosen[worst[at]] = true
		}
	}
	order := slices.Sorted(maps.Keys(chosen))
	for _, i := range order {
		row, pods := m[i], make([]byte, len(order))
		for at, j := range order {
			pods[at] = row.Pods[j]
		}
		row.Pods = string(pods)
		shown = append(shown, row)
	}
	return shown, len(worst)
}
