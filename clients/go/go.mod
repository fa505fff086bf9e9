module schism

go 1.19
