module deadline

go 1.19
