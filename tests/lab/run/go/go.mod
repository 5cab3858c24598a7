module brokers

go 1.27
