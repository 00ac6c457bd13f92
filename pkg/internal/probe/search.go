package probe

// smallPacket is a size that is assumed to arrive if the smallest echo does.
const smallPacket = 64

// search finds the size of the largest packet that arrives. Each step tries many sizes at once, so
// three steps are enough for an MTU of 1500.
type search struct {
	passes, fails int
	tooBig        bool // the network reported that fails is too big
}

func (s search) started() bool { return s.fails > 0 }
func (s search) done() bool    { return s.fails == s.passes+1 }

// sizes returns the sizes to try, in ascending order. They include both bounds, so that a packet that
// was lost by chance, or a change of the MTU, does not leave a wrong result.
func (s search) sizes() (sizes []int) {
	steps := min(12, s.fails-s.passes)
	for i := range steps + 1 {
		sizes = append(sizes, s.passes+i*(s.fails-s.passes)/steps)
	}
	return sizes
}

// next returns the search after the replies for sizes. full is a size that is known to fail.
func (s search) next(replies []Reply, full int) search {
	sizes := s.sizes()
	for i := len(sizes) - 1; i >= 0; i-- {
		switch {
		case replies[i].Outcome != Answered:
		case i+1 < len(sizes):
			return search{sizes[i], sizes[i+1], replies[i+1].Outcome == TooBig}
		case sizes[i] < full:
			return search{passes: sizes[i], fails: full}
		}
	}
	return search{passes: smallPacket, fails: full}
}
