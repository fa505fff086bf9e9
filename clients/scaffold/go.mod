module client

go 1.19

require schism v0.3.0

replace schism => ./schism
