module pbft

go 1.19
