CREATE TABLE prices (id int PRIMARY KEY, amount int, token bigint);
INSERT INTO prices VALUES (7, 100, 0);
CREATE SEQUENCE tokens;
