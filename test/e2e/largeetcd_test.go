package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	endian "encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/rig"
)

const (
	// The keys are among Kubernetes' own, but of no resource, so that no watch cache holds them.
	ballastPrefix = "/registry/example.com/ballast/"
	garbagePrefix = "/registry/example.com/garbage/"
	// valueSize is small because each member keeps up to 15,000 log entries in memory.
	valueSize = 32 << 10

	databaseFile = layout.EtcdData + "/member/snap/db"
)

// Metrics of etcd.
const (
	compactions  = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count"
	hashRequests = `grpc_server_started_total{grpc_method="HashKV"`
	hashScans    = "etcd_mvcc_hash_rev_duration_seconds_count"
)

// valueOf returns incompressible bytes that depend only on the key.
func valueOf(key string) []byte {
	value := make([]byte, valueSize)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(key))).Read(value) // never fails
	return value
}

// transport connects from the routers' network, with a CA and a client certificate in PEM.
func (c *formation) transport(ca, cert, key []byte) *http.Transport {
	c.t.Helper()
	pair, err := tls.X509KeyPair(cert, key)
	c.must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}},
		DialContext: func(ctx context.Context, network, address string) (conn net.Conn, err error) {
			err = fabric.In(c.rig.RouterNamespace(), func() error {
				conn, err = new(net.Dialer).DialContext(ctx, network, address)
				return err
			})
			return conn, err
		},
	}
}

// kvClient calls the KV service of one member by gRPC. The JSON gateway is too slow for gigabytes.
type kvClient struct {
	transport *http.Transport
	address   netip.AddrPort
}

func (c *formation) kvClient(s *rig.Server) kvClient {
	c.t.Helper()
	read := func(name string) []byte {
		data, err := s.ReadFile(c.ctx, layout.KubernetesPKI+"/etcd/"+name)
		c.must(err)
		return data
	}
	transport := c.transport(read("ca.crt"), read("healthcheck-client.crt"), read("healthcheck-client.key"))
	transport.ForceAttemptHTTP2 = true
	return kvClient{transport, netip.AddrPortFrom(s.Addr, 2379)}
}

// call sends a message whose fields 1, 2 and so on are these bytes, and returns the encoded answer.
func (k kvClient) call(ctx context.Context, method string, fields ...[]byte) ([]byte, error) {
	const header, bytesType = 5, 2 // gRPC's flag and length; protobuf's wire type
	message := make([]byte, header)
	for i, field := range fields {
		message = endian.AppendUvarint(append(message, byte((i+1)<<3|bytesType)), uint64(len(field)))
		message = append(message, field...)
	}
	endian.BigEndian.PutUint32(message[1:], uint32(len(message)-header))
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+k.address.String()+"/etcdserverpb.KV/"+method, bytes.NewReader(message))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/grpc")
	response, err := k.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.Trailer.Get("Grpc-Status") != "0" {
		err = fmt.Errorf("%s failed: %s%s", method, response.Header.Get("Grpc-Message"), response.Trailer.Get("Grpc-Message"))
	}
	return answer, err
}

// eachKey calls do, in parallel, for the keys that hold size bytes under a prefix.
func (c *formation) eachKey(s *rig.Server, prefix string, size int64, do func(ctx context.Context, kv kvClient, key string) error) {
	c.t.Helper()
	kv := c.kvClient(s)
	defer kv.transport.CloseIdleConnections()
	all, ctx := errgroup.WithContext(c.ctx)
	all.SetLimit(128)
	for i := int64(0); i < size/valueSize && ctx.Err() == nil; i++ {
		all.Go(func() error { return do(ctx, kv, fmt.Sprintf("%s%08d", prefix, i)) })
	}
	c.must(all.Wait())
	c.must(c.ctx.Err())
}

// fill writes size bytes under a prefix, and returns when all members have applied them.
func (c *formation) fill(prefix string, size int64) {
	c.t.Helper()
	c.eachKey(c.servers[0], prefix, size, func(ctx context.Context, kv kvClient, key string) error {
		// At this rate etcd may time out, or ask the client to slow down.
		return c.within(2*time.Minute, func() error {
			_, err := kv.call(ctx, "Put", []byte(key), valueOf(key))
			return err
		})
	})
	for _, s := range c.servers {
		kv := c.kvClient(s)
		c.eventually(2*time.Minute, s.Name+" to catch up", func() error {
			_, err := kv.call(c.ctx, "Range", []byte(prefix)) // reads are linearizable
			return err
		})
		kv.transport.CloseIdleConnections()
	}
}

// verify reads back everything that fill wrote.
func (c *formation) verify(s *rig.Server, prefix string, size int64) {
	c.t.Helper()
	c.eachKey(s, prefix, size, func(ctx context.Context, kv kvClient, key string) error {
		var answer []byte
		err := c.within(time.Minute, func() (err error) { // an election fails the reads in flight
			answer, err = kv.call(ctx, "Range", []byte(key))
			return err
		})
		if err == nil && !bytes.Contains(answer, valueOf(key)) {
			err = fmt.Errorf("%s on %s is missing or has another value", key, s.Name)
		}
		return err
	})
}

// discard deletes the keys under a prefix. The next compaction frees their pages in the file.
func (c *formation) discard(prefix string) {
	c.t.Helper()
	question, err := json.Marshal(map[string][]byte{"key": []byte(prefix), "range_end": []byte(prefix + "\xff")})
	c.must(err)
	askEtcd(c.t, c, c.servers[0], &struct{}{}, "kv/deleterange", string(question))
}

// compact does now what an API server does every five minutes, and waits for all members.
func (c *formation) compact() {
	c.t.Helper()
	before := c.counters(compactions)
	var status struct{ Header struct{ Revision string } }
	askEtcd(c.t, c, c.servers[0], &status, "maintenance/status", "{}")
	record, err := json.Marshal(map[string][]byte{"key": []byte("compact_rev_key"), "value": []byte(status.Header.Revision)})
	c.must(err)
	askEtcd(c.t, c, c.servers[0], &struct{}{}, "kv/put", string(record))
	askEtcd(c.t, c, c.servers[0], &struct{}{}, "kv/compaction", `{"revision": "`+status.Header.Revision+`"}`)
	c.eventually(3*time.Minute, "the compaction to end", func() error {
		c.pause(2 * time.Second)
		for i, n := range c.counters(compactions) {
			if n == before[i] {
				return fmt.Errorf("etcd on %s is still compacting", c.servers[i].Name)
			}
		}
		return nil
	})
}

// pinDatabases keeps the members' database files in memory, as etcd expects of its servers. A
// virtual machine may evict idle pages within a minute, and a compaction that reads the file back
// page by page then blocks writes for seconds.
func (c *formation) pinDatabases() (unpin func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	var pinning sync.WaitGroup
	for _, s := range c.servers {
		pinning.Go(func() {
			var mapped []byte
			var was os.FileInfo
			for ; ctx.Err() == nil; <-time.After(5 * time.Second) {
				f, err := os.Open(s.HostPath(databaseFile))
				if err != nil {
					continue
				}
				// The file grows, and a defragmentation replaces it.
				if is, err := f.Stat(); err == nil && (!os.SameFile(was, is) || is.Size() > was.Size()) {
					next, _ := unix.Mmap(int(f.Fd()), 0, int(is.Size()), unix.PROT_READ, unix.MAP_SHARED|unix.MAP_LOCKED) // at worst, writes are slow
					_ = unix.Munmap(mapped)
					mapped, was = next, is
				}
				f.Close()
			}
			_ = unix.Munmap(mapped)
		})
	}
	return func() { cancel(); pinning.Wait() }
}

func (c *formation) fileSize(s *rig.Server) int64 {
	c.t.Helper()
	info, err := os.Stat(s.HostPath(databaseFile))
	c.must(err)
	return info.Size()
}

// counters returns a metric of each server's etcd.
func (c *formation) counters(metric string) (values []int) {
	c.t.Helper()
	for _, s := range c.servers {
		_, rest, found := strings.Cut(c.sh(s, "curl -sS --fail http://127.0.0.1:2381/metrics"), "\n"+metric)
		if !found {
			c.t.Fatalf("etcd on %s has no metric %s", s.Name, metric)
		}
		line, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.Atoi(line[strings.LastIndex(line, " ")+1:])
		c.must(err)
		values = append(values, n)
	}
	return values
}
