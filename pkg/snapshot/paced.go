package snapshot

import (
	"io"
	"time"
)

// syncEvery bounds the dirty pages of a file. etcd's fsync waits behind whatever the same disk is
// flushing, which would be gigabytes if a snapshot were flushed only at its end.
const syncEvery = 4 << 20

type syncWriter interface {
	io.Writer
	Sync() error
}

// pacedWriter writes a large file without delaying the other users of its disk.
type pacedWriter struct {
	file  syncWriter
	dirty int
}

func paced(file syncWriter) io.Writer { return &pacedWriter{file: file} }

func (p *pacedWriter) Write(data []byte) (written int, err error) {
	for written < len(data) && err == nil {
		var n int
		n, err = p.file.Write(data[written:min(len(data), written+syncEvery-p.dirty)])
		written += n
		if p.dirty += n; p.dirty == syncEvery && err == nil {
			err = p.flush()
		}
	}
	return written, err
}

// flush leaves the disk idle for as long as it kept it busy, so a slow or loaded disk is given more room.
func (p *pacedWriter) flush() error {
	start := time.Now()
	err := p.file.Sync()
	p.dirty = 0
	<-time.After(min(time.Since(start), time.Second))
	return err
}
