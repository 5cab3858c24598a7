module brokers

go 1.19
