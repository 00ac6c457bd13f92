package rig

import "fmt"

// Place returns the addresses that the server at an index of the fabric will have, for an inventory
// that is written before the server is added.
func Place(index int) *Server { return new(Rig).server(serverState{Index: index}) }

// LANPlace is Place for the LAN.
func LANPlace(index int) *Server {
	return (&Rig{state: state{Network: LAN}}).server(serverState{Index: index})
}

// LANInventory returns an inventory, for userdata init, of the first servers on the LAN.
func LANInventory(names []string) []byte {
	csv := []byte("name,address,mac\n")
	for i, name := range names {
		csv = fmt.Appendf(csv, "%s,%s,%s\n", name, LAN.lines(IPv4, i+1)[0].Link(), mac(i+1))
	}
	return csv
}
