module scripted

go 1.19

require pbft v0.0.0

replace pbft => ../../go
