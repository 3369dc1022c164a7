-- A billing schema in the shape of Lago's. An invoice and its six children reach a customer by 32 paths of references.
-- Each organization has 10 customers and 100 invoices. The first 12 have expired, and each row refers to the rows
-- with its own number. `organization_count` is a setting.

CREATE FUNCTION uuid_of(number integer) RETURNS uuid IMMUTABLE LANGUAGE sql
AS 'SELECT CAST(md5(CAST(number AS text)) AS uuid)';

CREATE TABLE organizations (id uuid PRIMARY KEY);
CREATE TABLE customers (
    id uuid PRIMARY KEY, organization_id uuid NOT NULL REFERENCES organizations, created_at timestamp, is_active boolean
);
CREATE TABLE legal_holds (organization_id uuid, customer_id uuid, released_at timestamp);
CREATE TABLE payment_methods (id uuid PRIMARY KEY, customer_id uuid REFERENCES customers);
CREATE TABLE applied_add_ons (id uuid PRIMARY KEY, customer_id uuid REFERENCES customers);
CREATE TABLE applied_coupons (id uuid PRIMARY KEY, customer_id uuid REFERENCES customers);
CREATE TABLE subscriptions (
    id uuid PRIMARY KEY, customer_id uuid REFERENCES customers, payment_method_id uuid REFERENCES payment_methods
);
CREATE TABLE invoices (
    id uuid PRIMARY KEY, organization_id uuid NOT NULL REFERENCES organizations, created_at timestamp NOT NULL,
    customer_id uuid REFERENCES customers, payment_method_id uuid REFERENCES payment_methods, total_cents bigint
);
CREATE TABLE credit_notes (
    id uuid PRIMARY KEY, customer_id uuid REFERENCES customers, invoice_id uuid REFERENCES invoices
);
CREATE TABLE fees (
    id uuid PRIMARY KEY, invoice_id uuid REFERENCES invoices, subscription_id uuid REFERENCES subscriptions,
    applied_add_on_id uuid REFERENCES applied_add_ons, true_up_parent_fee_id uuid REFERENCES fees, amount_cents bigint
);
CREATE TABLE fees_taxes (id uuid PRIMARY KEY, fee_id uuid REFERENCES fees, amount_cents bigint);
CREATE TABLE invoices_taxes (id uuid PRIMARY KEY, invoice_id uuid REFERENCES invoices, amount_cents bigint);
CREATE TABLE invoice_subscriptions (
    id uuid PRIMARY KEY, invoice_id uuid REFERENCES invoices, subscription_id uuid REFERENCES subscriptions,
    regenerated_invoice_id uuid REFERENCES invoices
);
CREATE TABLE credits (
    id uuid PRIMARY KEY, invoice_id uuid REFERENCES invoices, applied_coupon_id uuid REFERENCES applied_coupons,
    credit_note_id uuid REFERENCES credit_notes, progressive_billing_invoice_id uuid REFERENCES invoices
);
CREATE TABLE adjusted_fees (
    id uuid PRIMARY KEY, invoice_id uuid REFERENCES invoices, fee_id uuid REFERENCES fees,
    subscription_id uuid REFERENCES subscriptions
);

CREATE TEMPORARY TABLE sample AS
SELECT number, uuid_of(number) AS id, uuid_of(number / 100) AS organization, uuid_of(number / 10) AS customer
FROM generate_series(0, 100 * CAST(current_setting('billing.organization_count') AS integer) - 1) AS number;

INSERT INTO organizations SELECT DISTINCT organization FROM sample;
INSERT INTO customers SELECT DISTINCT customer, organization, localtimestamp, false FROM sample;
INSERT INTO payment_methods SELECT id, customer FROM sample;
INSERT INTO applied_add_ons SELECT id, customer FROM sample;
INSERT INTO applied_coupons SELECT id, customer FROM sample;
INSERT INTO subscriptions SELECT id, customer, id FROM sample;
INSERT INTO invoices
SELECT id, organization, CASE WHEN number % 100 < 12 THEN '2010-01-01' ELSE localtimestamp END, customer, id, 1200
FROM sample;
INSERT INTO credit_notes SELECT id, customer, CASE WHEN number % 100 >= 12 THEN id END FROM sample;
INSERT INTO fees SELECT id, id, id, id, NULL, 1000 FROM sample;
INSERT INTO fees_taxes SELECT id, id, 200 FROM sample;
INSERT INTO invoices_taxes SELECT id, id, 200 FROM sample;
INSERT INTO invoice_subscriptions SELECT id, id, id, NULL FROM sample;
INSERT INTO credits SELECT id, id, id, id, NULL FROM sample;
INSERT INTO adjusted_fees SELECT id, id, id, id FROM sample;
DROP TABLE sample;

CREATE INDEX ON customers (organization_id, created_at, id);
CREATE INDEX ON legal_holds (customer_id);
CREATE INDEX ON invoices (organization_id, created_at, id);
DO $$
DECLARE
    reference record;
BEGIN
    FOR reference IN
        SELECT CAST(conrelid AS regclass) AS name, attname
        FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND attnum = conkey[1]
        WHERE contype = 'f' AND connamespace = to_regnamespace('public')
    LOOP
        EXECUTE format('CREATE INDEX ON %s (%I)', reference.name, reference.attname);
    END LOOP;
END $$;
ANALYZE;
