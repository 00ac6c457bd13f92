package kubeadm

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

// The records of members lie in ConfigMaps, because one holds 1 MiB, some 4,400 of them.
// Each has its instance for a key. The first ConfigMap is all that released agents know:
// it is filled first, and of two records of one instance the one in the earlier counts.

// recordsMap is the name of the nth ConfigMap, from 1 on.
func recordsMap(n int) string {
	if n == 1 {
		return directoryID
	}
	return directoryID + "-" + strconv.Itoa(n)
}

// maxRecordMaps bounds them, at some hundred thousand members: whatever else makes the
// API server call one too large, it ends.
const maxRecordMaps = 32

// Mirrored returns the records of members that Kubernetes keeps. An entry that is no
// record of its instance is left out: it must not hide the others, and is written anew
// while the directory lives.
func (a *API) Mirrored(ctx context.Context) ([]member.Record, error) {
	records := map[string]member.Record{}
	for n := 1; n <= maxRecordMaps; n++ {
		data, version, err := a.ConfigMap(ctx, recordsMap(n))
		if err != nil {
			return nil, err
		}
		if version == "" {
			break
		}
		for inst, text := range data {
			var r member.Record
			if _, earlier := records[inst]; !earlier && json.Unmarshal([]byte(text), &r) == nil && r.Inst == inst {
				records[inst] = r
			}
		}
	}
	return slices.Collect(maps.Values(records)), nil
}

// Mirror adds records to those that Kubernetes keeps, or changes them, and takes
// those of the instances gone away. It leaves all others.
func (a *API) Mirror(ctx context.Context, records []member.Record, gone ...string) error {
	texts := make([][2]string, 0, len(records))
	for _, r := range records {
		data, err := json.Marshal(r)
		if err != nil {
			return fmt.Errorf("encoding the member record for %s: %w", r.Name, err)
		}
		texts = append(texts, [2]string{r.Inst, string(data)})
	}
	for n := 1; len(texts) > 0; n++ {
		if n > maxRecordMaps {
			return fmt.Errorf("writing member records: all %d ConfigMaps are full", maxRecordMaps)
		}
		written, err := a.fill(ctx, n, texts)
		if err != nil {
			return err
		}
		// What did not fit into the earlier ones must not be there as it was before.
		if err := a.dropRecords(ctx, n-1, texts[:written]); err != nil {
			return err
		}
		texts = texts[written:]
	}
	if len(gone) == 0 {
		return nil
	}
	away := make([][2]string, 0, len(gone))
	for _, inst := range gone {
		away = append(away, [2]string{inst})
	}
	return a.dropRecords(ctx, maxRecordMaps, away)
}

// fill writes as many records as the nth ConfigMap takes, and says how many.
func (a *API) fill(ctx context.Context, n int, texts [][2]string) (written int, err error) {
	for try := len(texts); try > 0 && written < len(texts); {
		try = min(try, len(texts)-written)
		data := map[string]*string{}
		for _, t := range texts[written : written+try] {
			data[t[0]] = &t[1]
		}
		switch err := a.mergeRecords(ctx, n, data, true); {
		case tooLarge(err):
			try /= 2
		case err != nil:
			return written, err
		default:
			written += try
		}
	}
	return written, nil
}

// tooLarge says that an object is larger than a ConfigMap may be, or than the API server
// or etcd take in one request.
func tooLarge(err error) bool {
	return kubeapi.HasCode(err, http.StatusRequestEntityTooLarge) ||
		kubeapi.HasCode(err, http.StatusUnprocessableEntity) && strings.Contains(err.Error(), "Too long") ||
		kubeapi.HasCode(err, http.StatusInternalServerError) && strings.Contains(err.Error(), "request is too large")
}

// dropRecords takes records out of the first ConfigMaps.
func (a *API) dropRecords(ctx context.Context, last int, texts [][2]string) error {
	data := map[string]*string{}
	for _, t := range texts {
		data[t[0]] = nil // RFC 7386: null removes
	}
	for n := 1; n <= last && len(data) > 0; n++ {
		if err := a.mergeRecords(ctx, n, data, false); kubeapi.HasCode(err, http.StatusNotFound) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// mergeRecords merges, so that two writers of different records do not hinder each
// other. Who comes first creates the ConfigMap; whoever comes second merges.
func (a *API) mergeRecords(ctx context.Context, n int, data map[string]*string, create bool) error {
	m := configMap{APIVersion: "v1", Kind: "ConfigMap", Metadata: objectMeta{Name: recordsMap(n), Namespace: "kube-system"}, Data: data}
	body, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encoding member records: %w", err)
	}
	merge := func() error {
		return a.Call(ctx, http.MethodPatch, mirrorPath.Object(m.Metadata.Name), body, nil)
	}
	if err = merge(); create && kubeapi.HasCode(err, http.StatusNotFound) {
		if err = a.Call(ctx, http.MethodPost, mirrorPath, body, nil); kubeapi.HasCode(err, http.StatusConflict) {
			err = merge()
		}
	}
	if err != nil {
		return fmt.Errorf("writing ConfigMap kube-system/%s: %w", m.Metadata.Name, err)
	}
	return nil
}

// Mirrored reads the records of members through the API server of this control
// plane.
func (k *Kubeadm) Mirrored(ctx context.Context) ([]member.Record, error) {
	api, err := k.admin()
	if err != nil {
		return nil, err
	}
	return api.Mirrored(ctx)
}

// Mirror writes records of members through the API server of this control plane.
func (k *Kubeadm) Mirror(ctx context.Context, records []member.Record, gone ...string) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	return api.Mirror(ctx, records, gone...)
}
