import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;

/** Connects to the URL in its first argument, and prints the result of the query in its second. */
class Query {
    public static void main(String[] args) throws SQLException {
        try (Connection connection = DriverManager.getConnection(args[0])) {
            ResultSet rows = connection.createStatement().executeQuery(args[1]);
            rows.next();
            System.out.println(rows.getString(1));
        }
    }
}
