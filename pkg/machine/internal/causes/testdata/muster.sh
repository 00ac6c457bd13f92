# muster's own table.
nft -f ../../../firewall/testdata/tables/flannel.nft
